package check

import (
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// requireSameAsChart requires that the patch of the closed variant has the same effect as the chart's value secured.
func requireSameAsChart(t *testing.T, decoder runtime.Decoder, patched *appsv1.StatefulSet) {
	text, err := exec.Command("helm", "template", "trivet", "../helm/trivet", "--kube-version=1.30.0", "--show-only=templates/statefulset.yaml").Output()
	if err != nil {
		t.Fatal("helm template:", err)
	}
	rendered, patched := &appsv1.StatefulSet{}, patched.DeepCopy()
	if _, _, err := decoder.Decode(text, nil, rendered); err != nil {
		t.Fatal(err)
	}
	for _, set := range []*appsv1.StatefulSet{rendered, patched} {
		env := set.Spec.Template.Spec.Containers[0].Env
		requireOrder(t, env)
		slices.SortFunc(env, func(a, b corev1.EnvVar) int { return strings.Compare(a.Name, b.Name) })
	}
	if !reflect.DeepEqual(rendered, patched) {
		t.Errorf("the chart has\n%v\nbut the manifests have\n%v", rendered, patched)
	}
}
