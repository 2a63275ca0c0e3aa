package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"trivet/etcdsuites/internal/cluster"
)

// pythonSuite uses etcd through Debian's python3-etcd3, as a program would.
var pythonSuite = suite{
	name:    "python3-etcd3",
	prepare: func(ctx context.Context, r *runner) error { return needPackages(ctx, r, "python3-etcd3") },
	run: func(ctx context.Context, r *runner, system string) (results, error) {
		c, stop, err := r.start(ctx, cluster.Config{System: system, Members: 3})
		if err != nil {
			return nil, err
		}
		defer stop()
		// Debian's Python: another one does not have its packages.
		cmd := exec.CommandContext(ctx, "/usr/bin/python3", filepath.Join(r.source, "python/suite.py"), c.Endpoints()[0])
		var noise bytes.Buffer // the library's threads complain when their connection is closed
		cmd.Stderr = &noise
		out, failed := cmd.Output()
		if err := os.WriteFile(filepath.Join(r.dir, system+".log"), append(out, noise.Bytes()...), 0o644); err != nil {
			return nil, err
		}
		all := make(results)
		for lines := bufio.NewScanner(bytes.NewReader(out)); lines.Scan(); {
			if what, name, ok := strings.Cut(lines.Text(), " "); ok && (what == "PASS" || what == "FAIL") {
				all[name] = what == "PASS"
			}
		}
		if len(all) == 0 {
			return nil, fmt.Errorf("%w: %s", failed, noise.Bytes())
		}
		return all, nil
	},
	differs: []exception{{regexp.MustCompile(`^(hash|snapshot)$`), "use trivet status and trivet snapshot save"}},
}

// needPackages installs Debian's packages that are missing. That takes root.
func needPackages(ctx context.Context, r *runner, names ...string) error {
	var missing []string
	for _, name := range names {
		out, err := exec.CommandContext(ctx, "dpkg-query", "-W", "-f", "${Status}", name).Output()
		if err != nil || !strings.HasSuffix(string(out), " installed") {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if os.Geteuid() != 0 {
		return errors.New("install these packages: " + strings.Join(missing, " "))
	}
	r.log("installing %s", strings.Join(missing, " "))
	for _, args := range [][]string{{"update"}, append([]string{"install", "-y", "--no-install-recommends"}, missing...)} {
		cmd := exec.CommandContext(ctx, "apt-get", args...)
		cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("apt-get %s: %w: %s", args[0], err, out)
		}
	}
	return nil
}
