// A test on the control plane of `python -m pyetcd.testing --kubernetes`. Export the KUBECONFIG that the command prints,
// and set PYETCD_CONTROL to the URL of its control API.
package envtest

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// control calls the control API. It fails the test on an error, or on a warning about a fault that never fired.
func control(t *testing.T, path string) {
	t.Helper()
	response, err := http.PostForm(os.Getenv("PYETCD_CONTROL")+path, nil)
	must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(t, err)
	if response.StatusCode != http.StatusOK || strings.Contains(string(body), `"warnings"`) {
		t.Fatalf("%s: %s", path, body)
	}
}

func TestConflict(t *testing.T) {
	if os.Getenv("KUBECONFIG") == "" || os.Getenv("PYETCD_CONTROL") == "" {
		t.Fatal("set KUBECONFIG and PYETCD_CONTROL to the values that the control plane printed")
	}
	existing := true
	config, err := (&envtest.Environment{UseExistingCluster: &existing}).Start()
	must(t, err)
	t.Cleanup(func() { control(t, "/reset") })
	kube, err := client.New(config, client.Options{})
	must(t, err)

	settings := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "settings"}}
	must(t, kube.Create(t.Context(), settings))
	control(t, "/faults/conflict?resource=configmaps")
	settings.Data = map[string]string{"color": "blue"}
	if err := kube.Update(t.Context(), settings); !errors.IsConflict(err) {
		t.Fatalf("expected a conflict, got %v", err)
	}
}
