// Greeter keeps a ConfigMap with the text of each Greeting. The variable BUG plants a bug for one kind of fault.
package main

import (
	"context"
	"log"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
)

var bug = os.Getenv("BUG")

type reconciler struct {
	client.Client
	live client.Reader
}

func newGreeting() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{"apiVersion": "example.org/v1", "kind": "Greeting"}}
}

func (r reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	greeting := newGreeting()
	page := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: request.Namespace, Name: request.Name}}
	if err := r.live.Get(ctx, request.NamespacedName, greeting); errors.IsNotFound(err) {
		return ctrl.Result{}, client.IgnoreNotFound(r.Delete(ctx, page))
	} else if err != nil {
		return ctrl.Result{}, err
	}
	if greeting.Object["status"] != nil {
		return ctrl.Result{}, nil
	}
	if err := r.publish(ctx, greeting, page); err != nil {
		return ctrl.Result{}, err
	}
	greeting.Object["status"] = map[string]any{"publish": "done"}
	return ctrl.Result{}, r.Update(ctx, greeting)
}

func (r reconciler) publish(ctx context.Context, greeting *unstructured.Unstructured, page *corev1.ConfigMap) error {
	if err := ctrl.SetControllerReference(greeting, page, r.Scheme()); err != nil {
		return err
	}
	if bug == "lost" {
		page.Name, page.GenerateName = "", page.Name+"-"
	}
	err := r.Create(ctx, page)
	if errors.IsAlreadyExists(err) {
		if bug == "crash" {
			return nil
		}
		err = r.live.Get(ctx, client.ObjectKeyFromObject(page), page)
	}
	if err != nil {
		if bug == "fail" {
			return nil
		}
		return err
	}
	text, _, _ := unstructured.NestedString(greeting.Object, "spec", "text")
	page.Data = map[string]string{"text": text}
	if err = r.Update(ctx, page); bug == "conflict" && errors.IsConflict(err) {
		return nil
	}
	return err
}

func main() {
	manager, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{Metrics: server.Options{BindAddress: "0"}})
	if err != nil {
		log.Fatal(err)
	}
	filter := predicate.Funcs{DeleteFunc: func(e event.DeleteEvent) bool { return bug != "expire" || !e.DeleteStateUnknown }}
	controller := ctrl.NewControllerManagedBy(manager).For(newGreeting()).WithEventFilter(filter)
	if bug != "expire" {
		controller = controller.Owns(&corev1.ConfigMap{})
	}
	if err = controller.Complete(reconciler{manager.GetClient(), manager.GetAPIReader()}); err != nil {
		log.Fatal(err)
	}
	log.Fatal(manager.Start(context.Background()))
}
