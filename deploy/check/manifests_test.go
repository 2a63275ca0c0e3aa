// Package check holds the manifests for Kubernetes to its API. It is a module of its own, so that nobody else gets its
// dependencies.
package check

import (
	"bytes"
	"os"
	"reflect"
	"regexp"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
)

// A field that the API does not know, or has elsewhere, is an error and not ignored.
func TestManifestsAreOfTheAPI(t *testing.T) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{admissionv1.AddToScheme, appsv1.AddToScheme, corev1.AddToScheme, networkingv1.AddToScheme, policyv1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	text, err := os.ReadFile("../kubernetes/recover.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var recovery corev1.Pod
	if _, _, err := decoder.Decode(text, nil, &recovery); err != nil {
		t.Fatal(err)
	}
	requireResources(t, recovery.Spec)
	for _, file := range []string{"rollout-policy.yaml", "backup.yaml", "restore.yaml", "client.yaml"} {
		if text, err = os.ReadFile("../kubernetes/" + file); err != nil {
			t.Fatal(err)
		}
		for document := range bytes.SplitSeq(text, []byte("\n---\n")) {
			object, _, err := decoder.Decode(document, nil, nil)
			if err != nil {
				t.Errorf("%s: %v", file, err)
			}
			if backup, ok := object.(*appsv1.Deployment); ok {
				requireResources(t, backup.Spec.Template.Spec)
			} else if pod, ok := object.(*corev1.Pod); ok {
				requireResources(t, pod.Spec)
			}
		}
	}
	for _, variant := range []string{"open", "closed"} {
		t.Run(variant, func(t *testing.T) {
			all, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), "../kubernetes/"+variant)
			if err != nil {
				t.Fatal(err)
			}
			sets := 0
			for _, resource := range all.Resources() {
				text, err := resource.AsYAML()
				if err != nil {
					t.Fatal(err)
				}
				object, _, err := decoder.Decode(text, nil, nil)
				if err != nil {
					t.Errorf("%s: %v", resource.CurId(), err)
				}
				if set, ok := object.(*appsv1.StatefulSet); ok {
					sets++
					if variant == "closed" {
						requireSameAsChart(t, decoder, set)
					}
					pod := set.Spec.Template.Spec
					requireOrder(t, pod.Containers[0].Env)
					requireResources(t, pod)
					if spread := pod.TopologySpreadConstraints; len(spread) == 0 || spread[0].TopologyKey != corev1.LabelTopologyZone {
						t.Error("the members are not spread over zones")
					}
					if !reflect.DeepEqual(pod.SecurityContext, recovery.Spec.SecurityContext) {
						t.Error("the recovery pod would change the owner or mode of the member's files")
					}
				}
			}
			if sets != 1 {
				t.Errorf("%d sets of members", sets)
			}
		})
	}
}

// requireResources checks every container. A ResourceQuota rejects one without requests, and without a memory limit
// Trivet plans for the whole node.
func requireResources(t *testing.T, pod corev1.PodSpec) {
	for _, c := range append(pod.InitContainers, pod.Containers...) {
		if r := c.Resources; r.Requests.Cpu().IsZero() || r.Requests.Memory().IsZero() || r.Limits.Memory().IsZero() {
			t.Errorf("container %s lacks a request or a memory limit", c.Name)
		}
	}
}

// requireOrder requires that each variable stands behind those that it names. Kubernetes leaves $(NAME) as it is
// otherwise.
func requireOrder(t *testing.T, variables []corev1.EnvVar) {
	before := map[string]bool{}
	for _, v := range variables {
		for _, named := range regexp.MustCompile(`\$\((\w+)\)`).FindAllStringSubmatch(v.Value, -1) {
			if !before[named[1]] {
				t.Errorf("%s names %s, which is not before it", v.Name, named[1])
			}
		}
		before[v.Name] = true
	}
}
