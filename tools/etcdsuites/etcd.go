package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
)

// etcd's own tests of what every cluster must do, through its Go client and through etcdctl.
var (
	etcdGoSuite = suite{
		name:    "etcd-client",
		prepare: prepareEtcd,
		run: func(ctx context.Context, r *runner, system string) (results, error) {
			return r.goTest(ctx, filepath.Join(r.dir, "source"), system, nil, "-mod=mod", "-tags=integration", skip, "./common")
		},
		differs: etcdDiffers,
	}
	etcdctlSuite = suite{
		name: "etcdctl",
		prepare: func(ctx context.Context, r *runner) error {
			if err := prepareEtcd(ctx, r); err != nil {
				return err
			}
			_, err := goCommand(ctx, filepath.Join(r.dir, "source"), "build", "-mod=mod", "-o", filepath.Join(r.dir, "etcdctl"), "go.etcd.io/etcd/etcdctl/v3")
			return err
		},
		run: func(ctx context.Context, r *runner, system string) (results, error) {
			env := []string{etcdctlEnv + "=" + filepath.Join(r.dir, "etcdctl"), "E2E_TEST_MINIMAL=true"}
			return r.goTest(ctx, filepath.Join(r.dir, "source"), system, env, "-mod=mod", "-tags=e2e", skip, "./common")
		},
		differs: etcdDiffers,
	}
)

// skip leaves out tests of other transports than plain TCP, and those that can only show that
// Trivet does not add members and compare hashes through etcd's API. They take half an hour.
// TestAlarm writes one key until the quota is reached, which is of live data in Trivet. It goes on
// when its time is over, which ends all other tests.
const skip = "-skip=^(TestAuthority|TestAuthMemberRemove|TestMemberAdd|TestMemberRemove|.*HashKV.*|TestAlarm)$"

var etcdDiffers = []exception{
	{regexp.MustCompile(`^common\.Test(Auth|User|Role|RootRole|.*Auth)`), "users and roles are API tokens"},
}

const etcdctlEnv = "TRIVET_ETCDSUITES_ETCDCTL"

func prepareEtcd(ctx context.Context, r *runner) error {
	dir, err := r.copyModule(ctx, "go.etcd.io/etcd/tests/v3@v3.7.5", "source")
	if err != nil {
		return err
	}
	if err := r.useGiven(ctx, dir); err != nil {
		return err
	}
	edit := []string{"mod", "edit", "-require=trivet/etcdsuites/etcdtests@v0.0.0", "-replace=trivet/etcdsuites/etcdtests=" + filepath.Join(r.source, "etcdtests")}
	// In etcd's repository its modules are side by side.
	for _, m := range []string{"api", "cache", "client/pkg", "client", "etcdctl", "etcdutl", "pkg", "server"} {
		edit = append(edit, "-dropreplace=go.etcd.io/etcd/"+m+"/v3")
	}
	// The common tests do not use this one, and the module proxy may not have it.
	edit = append(edit, "-droprequire=go.etcd.io/etcd/cache/v3")
	if _, err := goCommand(ctx, dir, edit...); err != nil {
		return err
	}
	// The runner for tests without servers would be a second one.
	if err := os.Remove(filepath.Join(dir, "common/unit_test.go")); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "framework/integration/given.go"), []byte(givenGoClient), 0o644); err != nil {
		return err
	}
	const use = "import (\n\t\"trivet/etcdsuites/etcdtests\""
	if err := patch(filepath.Join(dir, "common/integration_test.go"), "import (", use,
		"framework.IntegrationTestRunner", "etcdtests.Runner{NewClient: integration.GivenClient}",
		"\t\"go.etcd.io/etcd/tests/v3/framework\"\n", "",
		"PeerTLS and ClientTLS", "three members",
		"\t\t{\n\t\t\tname:   \"PeerAutoTLS and ClientAutoTLS\",\n\t\t\tconfig: config.ClusterConfig{ClusterSize: 3, PeerTLS: config.AutoTLS, ClientTLS: config.AutoTLS},\n\t\t},\n", ""); err != nil {
		return err
	}
	return patch(filepath.Join(dir, "common/e2e_test.go"), "import (", use+"\n\t\"testing\"\n\tintf \"go.etcd.io/etcd/tests/v3/framework/interfaces\"",
		"testRunner = framework.E2eTestRunner", `e2e.BinPath.Etcdctl = os.Getenv("`+etcdctlEnv+`")
	testRunner = etcdtests.Runner{NewClient: func(_ testing.TB, endpoints []string, opts ...config.ClientOption) (intf.Client, error) {
		return e2e.NewEtcdctl(e2e.ClientConfig{}, endpoints, opts...)
	}}`,
		"\t\"go.etcd.io/etcd/tests/v3/framework\"\n", "",
		"PeerTLS and ClientTLS", "three members")
}

// givenGoClient makes the type public in which etcd's tests have its Go client.
const givenGoClient = `package integration

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/config"
	intf "go.etcd.io/etcd/tests/v3/framework/interfaces"
)

func GivenClient(tb testing.TB, endpoints []string, opts ...config.ClientOption) (intf.Client, error) {
	cfg := clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second}
	for _, opt := range opts {
		opt(&cfg)
	}
	c, err := clientv3.New(cfg)
	if err != nil {
		return nil, err
	}
	tb.Cleanup(func() { c.Close() })
	return integrationClient{Client: c}, nil
}
`
