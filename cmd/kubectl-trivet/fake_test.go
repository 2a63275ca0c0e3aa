package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/internal/apijson"
)

// fake is a model of kubectl, the StatefulSet controller and secured members, in which any call can fail. It
// fails the test if a member's volume is deleted. tools/kubecheck runs the real components.
type fake struct {
	t   *testing.T
	dir string

	replicas, start int
	operation       string
	survivor        string // the annotation

	secrets     map[string]*secret
	tasks       map[string]taskResult
	volumes     map[string]*fakeVolume // by member
	members     map[string]*fakeVolume // the volume with which each has joined
	uids        int
	unreachable string // a member that can join, but does not become ready

	calls, failAt int
	applied       bool // the failing call takes effect, and only its response is lost
}

type fakeVolume struct {
	uid     string
	index   int // where its log ends; 0 if it is empty
	cluster int // 0 for the original one
}

func newFake(t *testing.T, dir string, members int) *fake {
	f := &fake{t: t, dir: dir, replicas: members, secrets: map[string]*secret{}, tasks: map[string]taskResult{}, volumes: map[string]*fakeVolume{}}
	f.reconcile()
	f.members = maps.Clone(f.volumes)
	for i, id := range f.pods() {
		f.volumes[id].index = 100 + i
	}
	return f
}

// plugin runs a command line, and returns all that it printed.
func (f *fake) plugin(line string) (string, error) {
	var out strings.Builder
	root := newRoot(&cluster{run: f.run, console: newConsole(strings.NewReader(""), &out, &out)})
	root.SetArgs(append([]string{"--dir", f.dir}, strings.Fields(line)...))
	err := root.Execute()
	return out.String(), err
}

func (f *fake) pods() []string { return (&cluster{name: "trivet"}).ids(f.start + f.replicas)[f.start:] }

// running returns the members whose pods have the volumes with which they joined.
func (f *fake) running() []string {
	return slices.DeleteFunc(f.pods(), func(id string) bool {
		return id == f.unreachable || f.members[id] == nil || f.members[id] != f.volumes[id]
	})
}

func (f *fake) hasQuorum() bool { return len(f.running()) > len(f.members)/2 }

func (f *fake) lose(ordinals ...int) {
	for _, n := range ordinals {
		delete(f.volumes, fmt.Sprint("trivet-", n))
	}
	f.reconcile()
}

// bootstrapAgain makes the initial members lose their volumes and form an empty cluster.
func (f *fake) bootstrapAgain() {
	f.lose(0, 1, 2)
	f.members = map[string]*fakeVolume{}
	for _, id := range f.pods()[:3] {
		v := f.volumes[id]
		f.members[id], v.index, v.cluster = v, 1, 1
	}
}

// reconcile creates missing volumes, and joins the empty pods that have a token.
func (f *fake) reconcile() {
	for _, id := range f.pods() {
		if f.volumes[id] == nil {
			f.uids++
			f.volumes[id] = &fakeVolume{uid: fmt.Sprint(f.uids)}
		}
		if join, v := f.secrets["trivet-join"], f.volumes[id]; join != nil && join.Data[id] != nil && v.index == 0 && f.members[id] == nil && f.hasQuorum() {
			f.members[id], v.index, v.cluster = v, 200, f.members[f.running()[0]].cluster
		}
	}
}

func (f *fake) run(_ context.Context, args []string, stdin []byte, stdout, _ io.Writer) error {
	f.calls++
	lost := errors.New("connection lost")
	if f.calls == f.failAt && !f.applied {
		return lost
	}
	if args[3] != "config" {
		require.Equal(f.t, []string{"--context=test", "--namespace=shop"}, args[1:3])
	}
	response := f.serve(args[3], args[4:], stdin)
	if f.reconcile(); f.calls == f.failAt {
		return lost
	}
	if text, ok := response.(string); ok {
		_, err := io.WriteString(stdout, text)
		return err
	}
	return json.NewEncoder(stdout).Encode(response)
}

func (f *fake) serve(verb string, args []string, stdin []byte) any {
	switch verb {
	case "config":
		return `{"name":"test","context":{"namespace":"shop"}}`
	case "get":
		if objects := f.objects(args[0]); strings.HasPrefix(args[1], "--selector") {
			return fields{"items": slices.Collect(maps.Values(objects))}
		} else {
			return objects[args[1]]
		}
	case "logs":
		return f.tasks[args[0]].output
	case "exec":
		return f.trivet(args[5:])
	case "create", "replace":
		f.create(stdin)
	case "patch":
		f.patch(args[3])
	case "delete":
		if !slices.Contains(args, "--interactive=false") {
			return nil // the operator's kuberc makes kubectl ask, and nobody answers
		}
		for _, object := range args {
			f.delete(object)
		}
	default:
		f.t.Fatal("unexpected kubectl", verb)
	}
	return nil
}

func (f *fake) objects(kind string) fields {
	found := fields{}
	spec := podSpec{Containers: []container{{Env: []variable{{Name: "TRIVET_ADVERTISE_PEER", Value: "peer"}, {Name: "TRIVET_CERTS", Value: "certs"}}}}}
	switch kind {
	case "statefulset":
		set := workload{Metadata: metadata{Name: "trivet", Annotations: map[string]string{operationAnnotation: f.operation, survivorAnnotation: f.survivor}}}
		set.Metadata.CreationTimestamp = "2026-01-02T00:00:00Z"
		set.Spec.Replicas, set.Spec.Ordinals.Start = f.replicas, f.start
		set.Spec.Template.Spec = spec
		found["trivet"] = set
	case "secret":
		for name, s := range f.secrets {
			found[name] = s
		}
	case "pvc":
		for id, v := range f.volumes {
			found[claimOf(id)] = object{metadata{Name: claimOf(id), UID: v.uid}}
		}
	case "pod":
		for _, id := range f.pods() {
			p := pod{Metadata: metadata{Name: id}, Spec: spec}
			if f.hasQuorum() && slices.Contains(f.running(), id) {
				p.Status.Conditions = []condition{{Type: "Ready", Status: "True"}}
			}
			found[id] = p
		}
		for name, r := range f.tasks {
			p := pod{Metadata: metadata{Name: name}}
			p.Status.Phase, p.Status.ContainerStatuses = "Failed", make([]containerStatus, 1)
			if p.Status.ContainerStatuses[0].State.Terminated = (&termination{r.exitCode, "Error"}); r.succeeded {
				p.Status.Phase = "Succeeded"
			}
			found[name] = p
		}
	}
	return found
}

func (f *fake) trivet(args []string) any {
	require.True(f.t, f.hasQuorum())
	if args[0] == "status" && args[1] == "--json" {
		return fields{"quorum": apijson.NewQuorum(len(f.members), len(f.running()))}
	}
	switch args[1] {
	case "list":
		listed := apijson.Cluster{Cluster: fmt.Sprint("c", f.members[f.running()[0]].cluster)}
		for id := range f.members {
			listed.Members = append(listed.Members, apijson.Member{ID: id, Role: "voter", Healthy: slices.Contains(f.running(), id)})
		}
		return listed
	case "remove":
		delete(f.members, args[2])
		return apijson.MemberChanged{ID: args[2]}
	}
	return "a token"
}

func (f *fake) create(text []byte) {
	var created struct {
		secret
		Spec podSpec
	}
	require.NoError(f.t, json.Unmarshal(text, &created))
	name := created.Metadata.Name
	if created.Kind == "Secret" {
		f.secrets[name] = &created.secret
		return
	}
	require.Zero(f.t, f.replicas, "trivet recover runs beside a member")
	id := strings.TrimSuffix(name, "-recover")
	require.Equal(f.t, "true", created.Spec.env("TRIVET_JSON"))
	switch v := f.volumes[id]; {
	case v.index == 0:
		f.tasks[name] = taskResult{exitCode: 1, output: `{"outcome":"empty"}` + "\ntrivet: any text"}
	case slices.Contains(created.Spec.Containers[0].Args, "--yes"):
		f.tasks[name], f.members = taskResult{succeeded: true}, map[string]*fakeVolume{id: v}
	default:
		text, _ := json.Marshal(apijson.Recovery{Outcome: apijson.RecoveryUnconfirmed, Member: &apijson.Survivor{
			ID: id, Cluster: fmt.Sprint("c", v.cluster), Revision: uint64(v.index), LastIndex: uint64(v.index), LastTerm: 2,
		}})
		f.tasks[name] = taskResult{exitCode: 2, output: "any text\n" + string(text)}
	}
}

func (f *fake) patch(text string) {
	var change workload
	change.Spec.Replicas = f.replicas
	require.NoError(f.t, json.Unmarshal([]byte(text), &change))
	if f.replicas = change.Spec.Replicas; strings.Contains(text, "ordinals") {
		f.start = change.Spec.Ordinals.Start
	}
	if op, changed := change.Metadata.Annotations[operationAnnotation]; changed {
		f.operation = op
	}
	if id, changed := change.Metadata.Annotations[survivorAnnotation]; changed {
		f.survivor = id
	}
	if f.replicas > 0 {
		require.Subset(f.t, f.pods(), slices.Collect(maps.Keys(f.members)), "a member has lost its pod")
	}
}

func (f *fake) delete(object string) {
	switch kind, name, _ := strings.Cut(object, "/"); kind {
	case "secret":
		delete(f.secrets, name)
	case "pod":
		delete(f.tasks, name)
	case "pvc":
		id := strings.TrimPrefix(name, "data-")
		require.NotContains(f.t, f.members, id, "a member's volume is deleted")
		require.True(f.t, f.hasQuorum(), "a volume is deleted while the cluster does not serve")
		delete(f.volumes, id)
	}
}

// pluginWith is like plugin, with another kubectl and the operator's answers.
func (f *fake) pluginWith(run runner, answers io.Reader, line string) error {
	root := newRoot(&cluster{run: run, console: newConsole(answers, io.Discard, io.Discard)})
	root.SetArgs(append([]string{"--dir", f.dir}, strings.Fields(line)...))
	return root.Execute()
}

// yesAfter is an operator who confirms after something else has happened.
type yesAfter func()

func (meanwhile yesAfter) Read(p []byte) (int, error) {
	meanwhile()
	return copy(p, "y\n"), nil
}

func withFake(t *testing.T, members int, test func(*testing.T, *fake)) {
	dir := adminDir(t)
	synctest.Test(t, func(t *testing.T) { test(t, newFake(t, dir, members)) })
}
