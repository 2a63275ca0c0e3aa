package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// These types declare the parts of the Kubernetes API that the plugin reads or copies.

// fields is a JSON object.
type fields = map[string]any

const nameLabel = "app.kubernetes.io/name"

type metadata struct {
	Name              string            `json:"name"`
	UID               string            `json:"uid,omitempty"`
	ResourceVersion   string            `json:"resourceVersion,omitempty"`
	CreationTimestamp string            `json:"creationTimestamp,omitempty"`
	DeletionTimestamp string            `json:"deletionTimestamp,omitempty"`
	Labels            map[string]string `json:"labels,omitempty"`
	Annotations       map[string]string `json:"annotations,omitempty"`
	OwnerReferences   json.RawMessage   `json:"ownerReferences,omitempty"`
}

type object struct{ Metadata metadata }

type secret struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Metadata   metadata          `json:"metadata"`
	Data       map[string][]byte `json:"data"`
}

func newSecret(name string) *secret {
	return &secret{APIVersion: "v1", Kind: "Secret", Metadata: metadata{Name: name}, Data: map[string][]byte{}}
}

// workload is a StatefulSet or a Deployment.
type workload struct {
	Metadata metadata
	Spec     struct {
		Replicas int
		Ordinals struct{ Start int }
		Template struct {
			Metadata metadata
			Spec     podSpec
		}
	}
}

// env returns a variable of the first container, or "".
func (w *workload) env(name string) string { return w.Spec.Template.Spec.env(name) }

func (s podSpec) env(name string) string {
	for _, v := range s.Containers[0].Env {
		if v.Name == name {
			return v.Value
		}
	}
	return ""
}

// podSpec has the fields that a task inherits from a member or from the backup.
type podSpec struct {
	InitContainers               []container     `json:"initContainers,omitempty"`
	Containers                   []container     `json:"containers"`
	Volumes                      []fields        `json:"volumes,omitempty"`
	RestartPolicy                string          `json:"restartPolicy"`
	ServiceAccountName           string          `json:"serviceAccountName,omitempty"`
	AutomountServiceAccountToken bool            `json:"automountServiceAccountToken"`
	EnableServiceLinks           bool            `json:"enableServiceLinks"`
	SecurityContext              json.RawMessage `json:"securityContext,omitempty"`
	ImagePullSecrets             json.RawMessage `json:"imagePullSecrets,omitempty"`
	NodeSelector                 json.RawMessage `json:"nodeSelector,omitempty"`
	Tolerations                  json.RawMessage `json:"tolerations,omitempty"`
}

type container struct {
	Name            string          `json:"name"`
	Image           string          `json:"image"`
	ImagePullPolicy string          `json:"imagePullPolicy,omitempty"`
	Args            []string        `json:"args,omitempty"`
	Env             []variable      `json:"env,omitempty"`
	EnvFrom         json.RawMessage `json:"envFrom,omitempty"`
	Resources       json.RawMessage `json:"resources,omitempty"`
	SecurityContext json.RawMessage `json:"securityContext,omitempty"`
	VolumeMounts    []fields        `json:"volumeMounts,omitempty"`
}

type variable struct {
	Name      string          `json:"name"`
	Value     string          `json:"value,omitempty"`
	ValueFrom json.RawMessage `json:"valueFrom,omitempty"`
}

type pod struct {
	Metadata metadata
	Spec     podSpec
	Status   struct {
		Phase, Message                           string
		Conditions                               []condition
		InitContainerStatuses, ContainerStatuses []containerStatus
	}
}

type condition struct{ Type, Status, Message string }

type containerStatus struct {
	Name  string
	State struct {
		Running    *struct{}
		Waiting    *struct{ Reason string }
		Terminated *termination
	}
}

type termination struct {
	ExitCode int
	Reason   string
}

func (p pod) ready() bool {
	return p.Metadata.DeletionTimestamp == "" &&
		slices.ContainsFunc(p.Status.Conditions, func(c condition) bool { return c.Type == "Ready" && c.Status == "True" })
}

func (p pod) containers() []containerStatus {
	return slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses)
}

func (p pod) running() bool {
	return slices.ContainsFunc(p.containers(), func(s containerStatus) bool { return s.State.Running != nil })
}

// waiting reports whether a pod has yet to start, as far as its node has reported.
func (p pod) waiting() bool { return p.Status.Phase == "Pending" && !p.running() }

// unschedulable returns the reason why a pod has no node, or "".
func (p pod) unschedulable() string {
	for _, c := range p.Status.Conditions {
		if c.Type == "PodScheduled" && c.Status == "False" {
			return cmp.Or(c.Message, "no reason is known")
		}
	}
	return ""
}

func (p pod) finished() bool { return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" }

// describe says what a pod is doing, and where to look next.
func (p pod) describe() string {
	name := p.Metadata.Name
	if p.Metadata.DeletionTimestamp != "" {
		return fmt.Sprintf("pod %s is terminating; %s", name, deadNodeAdvice)
	}
	if reason := p.unschedulable(); reason != "" {
		return fmt.Sprintf("pod %s cannot be scheduled: %s", name, reason)
	}
	state, next := strings.ToLower(cmp.Or(p.Status.Phase, "Pending")), "logs"
	for _, s := range slices.Backward(p.containers()) {
		if waiting, ended := s.State.Waiting, s.State.Terminated; waiting != nil {
			state = "in state " + waiting.Reason
		} else if ended != nil && ended.ExitCode != 0 {
			state = "in state " + ended.Reason
		}
	}
	if p.Status.Phase == "Pending" {
		next = "describe pod"
	}
	return fmt.Sprintf("pod %s is %s (see kubectl %s %s)", name, state, next, name)
}
