//go:build linux

package sdk

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// javaCounter adds to a counter until the key stop exists, and prints how often.
const javaCounter = `import java.nio.file.Path;
import java.util.List;

public class Counter {
    public static void main(String[] args) throws Exception {
        var trivet = new Trivet(List.of(args[0].split(",")), Path.of(args[1]), Path.of(args[2]));
        int added = 0;
        for (; trivet.call("GET", Trivet.keyPath("stop"), "").statusCode() == 404; added++) {
            var response = trivet.call("POST", Trivet.keyPath("a b+/é") + "?add=1", "");
            if (response.statusCode() != 200) throw new AssertionError(response.body());
        }
        System.out.print(added + " " + trivet.call("POST", "/v1/queues/q/receive", "{}").statusCode());
    }
}`

func TestTheDocumentedJavaClientCountsExactlyThroughFaults(t *testing.T) {
	if _, err := exec.LookPath("javac"); err != nil {
		t.Skip("needs a JDK")
	}
	w := newWorld(t, false)
	page, err := os.ReadFile("../../docs/reference/java-client.md")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(w.path("Trivet.java"), regexp.MustCompile("(?s)```java\n(.*?)```").FindSubmatch(page)[1], 0o600))
	require.NoError(t, os.WriteFile(w.path("Counter.java"), []byte(javaCounter), 0o600))
	out, err := exec.CommandContext(w.ctx, "javac", "-encoding", "UTF-8", "-Xlint:all", "-Werror", w.path("Trivet.java"), w.path("Counter.java")).CombinedOutput()
	require.NoError(t, err, "%s", out)

	cmd := exec.CommandContext(w.ctx, "java", "-XX:TieredStopAtLevel=1", "-cp", w.dir, "Counter", strings.Join(w.endpoints(w.leader), ","), w.path("certs/admin/ca.crt"), w.path("token"))
	cmd.Stderr = w.Output()
	var java errgroup.Group
	java.Go(func() (err error) { out, err = cmd.Output(); return err })
	count := func() int { n, _ := w.value("a b+/é"); return n }
	progress := func(fault error) {
		require.NoError(t, fault)
		goal := count() + 20
		w.eventually("increments", func() bool { return count() >= goal })
	}
	progress(nil)
	progress(w.cluster.Pause(w.leader))
	progress(w.cluster.Resume(w.leader))
	require.NoError(t, w.cluster.Member(w.leader).AwaitReady(w.ctx))
	w.findLeader()
	progress(w.cluster.Kill(w.leader))
	_, err = w.admin.Put(w.ctx, "stop", nil)
	require.NoError(t, err)
	require.NoError(t, java.Wait())
	require.Equal(t, fmt.Sprint(count(), " 200"), string(out))
}
