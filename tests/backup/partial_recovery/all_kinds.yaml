# The samples of test_all_kinds.py, in addition to shop.yaml. Controllers create the remaining kinds.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: PodTemplate
    metadata: {name: sample}
    template:
      spec: &pod
        containers: &containers [{name: app, image: app, args: ["a && b > café"]}]
  - {apiVersion: v1, kind: Pod, metadata: {name: sample}, spec: *pod}
  - {apiVersion: v1, kind: Node, metadata: {name: node}}
  - apiVersion: v1
    kind: ReplicationController
    metadata: {name: legacy}
    spec:
      template: {metadata: {labels: {app: legacy}}, spec: *pod}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      selector: {matchLabels: {app: db}}
      template: {metadata: {labels: {app: db}}, spec: *pod}
      volumeClaimTemplates:
        - metadata: {name: files}
          spec: &claim {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: agent}
    spec:
      selector: {matchLabels: {app: agent}}
      template:
        metadata: {labels: {app: agent}}
        spec:
          containers: *containers
          tolerations: [{operator: Exists}]
          volumes: [{name: scratch, ephemeral: {volumeClaimTemplate: {spec: *claim}}}]
  - apiVersion: batch/v1
    kind: Job
    metadata: {name: running}
    spec: &job
      template: {spec: {restartPolicy: Never, containers: *containers}}
  - {apiVersion: batch/v1, kind: Job, metadata: {name: finished}, spec: {<<: *job, completions: 0}}
  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: sample}
    spec: {schedule: "@yearly", suspend: true, jobTemplate: {spec: *job}}
  - apiVersion: v1
    kind: Secret
    metadata: {name: token, annotations: {kubernetes.io/service-account.name: default}}
    type: kubernetes.io/service-account-token
  - {apiVersion: v1, kind: Secret, metadata: {name: sample}, data: {password: YWJj}}
  - apiVersion: v1
    kind: Service
    metadata: {name: public}
    spec: {type: LoadBalancer, externalTrafficPolicy: Local, ports: [{name: a, port: 80}, {name: b, port: 81}]}
  - {apiVersion: v1, kind: Endpoints, metadata: {name: public}, subsets: [{addresses: [{ip: 192.0.2.1}]}]}
  - apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    metadata: {name: sample}
    addressType: IPv4
    endpoints: [{addresses: [192.0.2.1]}]
  - {apiVersion: v1, kind: LimitRange, metadata: {name: sample}, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 9Gi}}]}}
  - {apiVersion: v1, kind: ResourceQuota, metadata: {name: sample}, spec: {hard: {pods: "20"}}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: sample}
    spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: sample, annotations: {example.com/allowlist: 192.0.2.0/24}}
    spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: sample}, spec: {podSelector: {}, ingress: [{}]}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: sample}, spec: {minAvailable: 0, selector: {}}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: {name: sample}
    rules: [{apiGroups: ["*"], resources: ["*"], verbs: ["*"]}]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: sample}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: sample}
    subjects: [{kind: Group, name: tenants}]
  - apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: {name: sample}
    spec: &devices {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: sample}, spec: {spec: *devices}}
  - {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: sample}, storageClassName: fast}
