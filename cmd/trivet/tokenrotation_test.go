package main

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

func TestRunningCommandsReloadTheirToken(t *testing.T) {
	longtest.Skip(t)
	s := newSecuredSite(t)
	s.serve(1, "")
	s.must("pool create carts --ttl 3s")
	s.must("put app/k before")
	deploy := func() (id string) {
		secret := s.must("token create shop --read app/ --pool carts")
		s.write("shop.token", secret)
		return strings.Split(secret, ".")[1]
	}
	start := func(args ...string) *process {
		p := startProcess(t, s.dir, []string{"PATH=/usr/bin:/bin", "TRIVET_CERTS=certs/admin", "TRIVET_TOKEN_FILE=shop.token", "TRIVET_TIMEOUT=30s"}, args...)
		t.Cleanup(p.stop)
		return p
	}
	awaitInstance := func(want bool) {
		t.Helper()
		require.NoError(t, poll(func() bool { return want == strings.Contains(s.must("list pools/carts/instances/"), s.api(2)) }))
	}
	first := deploy()
	watch := start("watch", "app/k", "--initial")
	pool := start("pool", "run", "carts", "--address", s.api(2), "--hung", "0s", "--linger", "0s", "--", "sh", "-c", "echo started; exec sleep 600")
	require.NoError(t, watch.await("before"))
	require.NoError(t, pool.await("started"))
	service, err := net.Listen("tcp", s.api(2))
	require.NoError(t, err)
	defer service.Close()
	awaitInstance(true)

	second := deploy()
	s.must("token revoke " + first)
	s.must("put app/k rotated")
	require.NoError(t, watch.await("rotated"))
	require.NoError(t, pool.await("loaded a new token"))
	require.NotContains(t, pool.Output(), "rejected")

	s.must("token revoke " + second)
	require.NoError(t, pool.await("renewal was rejected"))
	awaitInstance(false)
	deploy()
	awaitInstance(true)
}

func TestDoctorWarnsBeforeATokenExpires(t *testing.T) {
	s := newSecuredSite(t)
	s.serve(1, "")
	s.must("ready --wait 1m")
	s.must("token create later --metrics --ttl 8d")
	s.must("token join")
	out, _ := s.run("doctor") // the host may have other findings
	require.Regexp(t, `ok +tokens`, out)
	s.write("soon.token", s.must("token create soon --metrics --ttl 6d"))
	for _, line := range []string{"doctor", "doctor --token-file soon.token"} {
		out, err := s.run(line)
		require.Error(t, err)
		require.Regexp(t, `warning +token soon`, out)
	}
}
