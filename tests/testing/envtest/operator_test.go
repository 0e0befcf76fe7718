// An operator test that follows controller-runtime's documentation. TEST_ASSET_ETCD selects the etcd binary.
package envtest

import (
	"context"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func TestReconciler(t *testing.T) {
	environment := &envtest.Environment{}
	config, err := environment.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer environment.Stop()
	options := ctrl.Options{}
	options.Metrics.BindAddress = "0"
	manager, err := ctrl.NewManager(config, options)
	if err != nil {
		t.Fatal(err)
	}
	greet := reconcile.Func(func(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
		var found corev1.ConfigMap
		if err := manager.GetClient().Get(ctx, request.NamespacedName, &found); err != nil || found.Data["name"] == "" {
			return reconcile.Result{}, client.IgnoreNotFound(err)
		}
		found.Data["text"] = "Hello, " + found.Data["name"] + "!"
		return reconcile.Result{}, manager.GetClient().Update(ctx, &found)
	})
	if err := ctrl.NewControllerManagedBy(manager).For(&corev1.ConfigMap{}).Complete(greet); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	go manager.Start(ctx)
	direct, err := client.New(config, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	name := metav1.ObjectMeta{Namespace: "default", Name: "first"}
	greeting := &corev1.ConfigMap{ObjectMeta: name, Data: map[string]string{"name": "etcd"}}
	if err := direct.Create(ctx, greeting); err != nil {
		t.Fatal(err)
	}
	for greeting.Data["text"] != "Hello, etcd!" {
		time.Sleep(50 * time.Millisecond)
		if err := direct.Get(ctx, client.ObjectKeyFromObject(greeting), greeting); err != nil {
			t.Fatal(err)
		}
	}
}
