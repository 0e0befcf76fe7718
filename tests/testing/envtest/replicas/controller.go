// Package replicas has a controller that gives each ConfigMap one Pod, with or without a stale-cache bug.
package replicas

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Reconciler creates a second Pod if its cache lacks the first one, unless HasFixedNames is set or Pods is a
// reader without a cache.
type Reconciler struct {
	client.Client
	Pods          client.Reader
	HasFixedNames bool
}

func (r *Reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	var owner corev1.ConfigMap
	if err := r.Get(ctx, request.NamespacedName, &owner); err != nil || owner.Data["state"] == "ready" {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	var pods corev1.PodList
	labels := client.MatchingLabels{"owner": owner.Name}
	if err := r.Pods.List(ctx, &pods, client.InNamespace(owner.Namespace), labels); err != nil {
		return ctrl.Result{}, err
	}
	if len(pods.Items) > 0 {
		owner.Data = map[string]string{"state": "ready"}
		return ctrl.Result{}, r.Update(ctx, &owner)
	}
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: owner.Namespace, GenerateName: owner.Name + "-", Labels: labels},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "example"}}},
	}
	if r.HasFixedNames {
		pod.Name, pod.GenerateName = owner.Name, ""
	}
	if err := ctrl.SetControllerReference(&owner, pod, r.Scheme()); err != nil {
		return ctrl.Result{}, err
	}
	if err := r.Create(ctx, pod); client.IgnoreAlreadyExists(err) != nil {
		return ctrl.Result{}, err
	}
	return ctrl.Result{RequeueAfter: time.Second}, nil
}
