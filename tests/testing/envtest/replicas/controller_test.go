// An ordinary envtest suite, which knows nothing about pyetcd. tests/envtest/go_suite.py runs it.
package replicas

import (
	"context"
	"log"
	"strings"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

var environment = &envtest.Environment{ControlPlaneStartTimeout: 2 * time.Minute}

func TestMain(m *testing.M) {
	environment.WebhookInstallOptions.ValidatingWebhooks = []*admissionv1.ValidatingWebhookConfiguration{{
		ObjectMeta: metav1.ObjectMeta{Name: "secrets"},
		Webhooks: []admissionv1.ValidatingWebhook{{
			Name:                    "secrets.example.org",
			AdmissionReviewVersions: []string{"v1"},
			SideEffects:             new(admissionv1.SideEffectClassNone),
			ClientConfig:            admissionv1.WebhookClientConfig{Service: &admissionv1.ServiceReference{Path: new("deny")}},
			Rules: []admissionv1.RuleWithOperations{{
				Operations: []admissionv1.OperationType{admissionv1.Create},
				Rule:       admissionv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"secrets"}},
			}},
		}},
	}}
	if _, err := environment.Start(); err != nil {
		log.Fatal(err)
	}
	defer environment.Stop()
	m.Run()
}

func TestGeneratedNames(t *testing.T) { expectOnePod(t, "generated", false) }

func TestFixedNames(t *testing.T) { expectOnePod(t, "fixed", true) }

func TestFirstPodWithCachedReads(t *testing.T) {
	checkFirstPod(t, reconcile(t, "cached", &Reconciler{}))
}

func TestFirstPodWithDirectReads(t *testing.T) {
	direct, err := client.New(environment.Config, client.Options{})
	must(t, err)
	checkFirstPod(t, reconcile(t, "direct", &Reconciler{Pods: direct}))
}

func TestWebhookSeesAddedUser(t *testing.T) {
	options := environment.WebhookInstallOptions
	server := webhook.NewServer(webhook.Options{
		Host: options.LocalServingHost, Port: options.LocalServingPort, CertDir: options.LocalServingCertDir,
	})
	deny := func(_ context.Context, request admission.Request) admission.Response {
		return admission.Denied("sent by " + request.UserInfo.Username)
	}
	server.Register("/deny", &admission.Webhook{Handler: admission.HandlerFunc(deny)})
	go server.Start(t.Context())
	user, err := environment.AddUser(envtest.User{Name: "added", Groups: []string{"system:masters"}}, nil)
	must(t, err)
	direct, err := client.New(user.Config(), client.Options{})
	must(t, err)
	eventually(t, func(ctx context.Context) (bool, error) {
		err := direct.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", GenerateName: "a"}})
		return err != nil && strings.Contains(err.Error(), "sent by added"), nil
	})
}

func expectOnePod(t *testing.T, namespace string, hasFixedNames bool) {
	if pods := reconcile(t, namespace, &Reconciler{HasFixedNames: hasFixedNames}); len(pods) != 1 {
		t.Fatalf("expected 1 Pod, found %d", len(pods))
	}
}

// checkFirstPod overlooks duplicates, as many real assertions do.
func checkFirstPod(t *testing.T, pods []corev1.Pod) {
	if len(pods) == 0 || pods[0].Labels["owner"] != "web" {
		t.Fatalf("expected a Pod of web, found %v", pods)
	}
}

// reconcile runs the controller until a new owner is ready, and returns the Pods.
func reconcile(t *testing.T, namespace string, reconciler *Reconciler) []corev1.Pod {
	options := ctrl.Options{Cache: cache.Options{DefaultNamespaces: map[string]cache.Config{namespace: {}}}}
	options.Metrics.BindAddress = "0"
	manager, err := ctrl.NewManager(environment.Config, options)
	must(t, err)
	builder := ctrl.NewControllerManagedBy(manager).Named(namespace).For(&corev1.ConfigMap{}).Owns(&corev1.Pod{})
	reconciler.Client = manager.GetClient()
	if reconciler.Pods == nil {
		reconciler.Pods = manager.GetCache()
	}
	must(t, builder.Complete(reconciler))
	go manager.Start(t.Context())

	direct, err := client.New(environment.Config, client.Options{})
	must(t, err)
	must(t, direct.Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}))
	owner := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "web"}}
	must(t, direct.Create(t.Context(), owner))
	eventually(t, func(ctx context.Context) (bool, error) {
		err := direct.Get(ctx, client.ObjectKeyFromObject(owner), owner)
		return owner.Data["state"] == "ready", err
	})
	var pods corev1.PodList
	must(t, direct.List(t.Context(), &pods, client.InNamespace(namespace)))
	return pods.Items
}

func eventually(t *testing.T, condition wait.ConditionWithContextFunc) {
	t.Helper()
	must(t, wait.PollUntilContextTimeout(t.Context(), 50*time.Millisecond, time.Minute, true, condition))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
