package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestFinishedRestoreDoesNotAskToBeRepeated(t *testing.T) {
	f := newFake(t, t.TempDir(), 0)
	_, err := f.plugin("certs")
	require.NoError(t, err)
	f = newFake(t, f.dir, 3)
	restores := 0
	run := func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
		switch {
		case args[4] == "deployment":
			return json.NewEncoder(stdout).Encode(f.objects("statefulset")["trivet"])
		case args[3] == "create" && strings.Contains(string(stdin), `"kind":"Pod"`):
			restores++
			f.tasks["trivet-restore"] = taskResult{succeeded: true}
			return nil
		case restores == 1 && slices.Contains(args, "pod/trivet-restore"):
			f.failAt, f.applied = f.calls+1, true
		}
		return f.run(ctx, args, stdin, stdout, stderr)
	}
	if err := f.pluginWith(run, nil, "restore --to 5 --yes"); err != nil && strings.Contains(err.Error(), "run the command again") {
		require.NoError(t, f.pluginWith(run, nil, "restore --to 5 --yes"))
	}
	require.Equal(t, 1, restores, "the second restore discards the writes since the first")
}

func TestRestoreThatHasNotStartedEndsWithItsCommand(t *testing.T) {
	dir := t.TempDir()
	_, err := newFake(t, dir, 0).plugin("certs")
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		for _, started := range []bool{false, true} {
			// The operator interrupts the command after each of its calls. The last run times out instead.
			for n, interrupted := 1, true; interrupted; n++ {
				f := newFake(t, dir, 3)
				ctx, interrupt := context.WithCancel(t.Context())
				calls := 0
				var p *pod
				run := func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) (err error) {
					switch {
					case ctx.Err() != nil:
						return ctx.Err()
					case args[4] == "deployment":
						err = json.NewEncoder(stdout).Encode(f.objects("statefulset")["trivet"])
					case args[3] == "create" && strings.Contains(string(stdin), `"kind":"Pod"`):
						p = &pod{Metadata: metadata{Name: "trivet-restore"}}
						if p.Status.Phase = "Pending"; started {
							p.Status.Phase = "Running"
						}
					case args[4] == "pod" && args[5] == "trivet-restore":
						err = json.NewEncoder(stdout).Encode(p)
					default:
						if strings.HasSuffix(args[4], "/pods/trivet-restore") {
							require.False(t, started && p != nil, "a running restore is deleted")
							p = nil
						}
						err = f.run(ctx, args, stdin, stdout, stderr)
					}
					if calls++; calls == n {
						interrupt()
						return context.Canceled
					}
					return err
				}
				root := newRoot(&cluster{run: run, console: newConsole(nil, io.Discard, io.Discard)})
				root.SetArgs([]string{"restore", "--yes", "--timeout=3s", "--dir", dir})
				err := root.ExecuteContext(ctx)
				require.Error(t, err)
				interrupted = !strings.Contains(err.Error(), "did not start") && !strings.Contains(err.Error(), "timed out")
				if started && p != nil {
					require.ErrorContains(t, err, unsafeToGiveUp)
				} else if calls != n || interrupted { // otherwise the withdrawal itself was interrupted
					require.Nil(t, p, "call %d", n)
					require.Empty(t, f.secrets, "call %d", n)
					require.Regexp(t, "changed nothing|"+safeToGiveUp, err.Error())
				} else {
					require.ErrorContains(t, err, "may still start")
				}
				interrupt()
			}
		}
	})
}

// restoring returns a kubectl that has a backup, and passes the calls for the restore's pod to serve.
func restoring(f *fake, serve func(args []string, stdin []byte, stdout io.Writer) error) runner {
	return func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
		switch line := strings.Join(args[3:], " "); {
		case args[4] == "deployment":
			return json.NewEncoder(stdout).Encode(f.objects("statefulset")["trivet"])
		case strings.Contains(string(stdin), `"kind":"Pod"`), strings.Contains(line, "pod") && strings.Contains(line, "trivet-restore"):
			return serve(args[3:], stdin, stdout)
		}
		return f.run(ctx, args, stdin, stdout, stderr)
	}
}

func TestRestoreThatStartsJustBeforeItsWithdrawalIsLeftRunning(t *testing.T) {
	dir := t.TempDir()
	_, err := newFake(t, dir, 0).plugin("certs")
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, dir, 3)
		var p *pod
		err := f.pluginWith(restoring(f, func(args []string, stdin []byte, stdout io.Writer) error {
			switch args[0] {
			case "create":
				p = &pod{Metadata: metadata{Name: "trivet-restore", ResourceVersion: "1"}}
				p.Status.Phase, p.Status.Conditions = "Pending", []condition{{Type: "PodScheduled", Status: "False"}}
			case "delete":
				p.Metadata.ResourceVersion, p.Status.Phase, p.Status.Conditions = "2", "Running", nil
				require.Contains(t, string(stdin), `"resourceVersion":"1"`, "a running restore is deleted")
				return errors.New("conflict")
			}
			return json.NewEncoder(stdout).Encode(p)
		}), nil, "restore --yes --timeout=3s")
		require.ErrorContains(t, err, unsafeToGiveUp+": pod trivet-restore has started")
	})
}

func TestRestoreSaysHowToGiveUpIfTheBackupCannotBeRestarted(t *testing.T) {
	f := newFake(t, t.TempDir(), 0)
	_, err := f.plugin("certs")
	require.NoError(t, err)
	f = newFake(t, f.dir, 3)
	var p *pod
	err = f.pluginWith(restoring(f, func(args []string, _ []byte, stdout io.Writer) error {
		if args[0] == "create" {
			p = &pod{}
			p.Status.Phase, f.failAt = "Succeeded", f.calls+1
		}
		return json.NewEncoder(stdout).Encode(p)
	}), nil, "restore --yes")
	require.ErrorContains(t, err, "The restore has succeeded")
	require.Regexp(t, "(?s)"+safeToGiveUp+".*secret/trivet-restore.*rollout restart deployment/trivet-backup", err.Error())
}

func TestRestoreIgnoresTheFinishedPodOfAnEarlierInstallation(t *testing.T) {
	dir := t.TempDir()
	_, err := newFake(t, dir, 0).plugin("certs")
	require.NoError(t, err)
	for created, wantRestores := range map[string]int{"2026-01-01T00:00:00Z": 1, "2026-01-03T00:00:00Z": 0} {
		f := newFake(t, dir, 3)
		f.tasks["trivet-restore"] = taskResult{succeeded: true}
		finished := &pod{Metadata: metadata{Name: "trivet-restore", CreationTimestamp: created}}
		finished.Metadata.Annotations = map[string]string{argumentsAnnotation: strings.Join(restoreFlags{}.arguments(), " ")}
		finished.Status.Phase = "Succeeded"
		current, restores := finished, 0
		run := restoring(f, func(args []string, _ []byte, stdout io.Writer) error {
			switch args[0] {
			case "get":
				return json.NewEncoder(stdout).Encode(current)
			case "create":
				restores++
				current = finished
			case "delete":
				current = nil
			}
			return nil
		})
		require.NoError(t, f.pluginWith(run, nil, "restore --yes"))
		require.Equal(t, wantRestores, restores, created)
	}
}
