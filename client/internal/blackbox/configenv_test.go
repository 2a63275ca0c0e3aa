package blackbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// setEnv replaces the client's variables with these, given as NAME=VALUE without the prefix.
func setEnv(t *testing.T, variables ...string) {
	for name := range strings.FieldsSeq("ENDPOINTS CERTS CA TOKEN TOKEN_FILE CLIENT_CERT CLIENT_KEY") {
		t.Setenv("TRIVET_"+name, "")
	}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv("TRIVET_"+name, value)
	}
}

func configFrom(t *testing.T, variables ...string) (client.Config, error) {
	setEnv(t, variables...)
	return client.ConfigFromEnv()
}

func TestConfigFromEnvReadsEndpointsTokensAndCertificates(t *testing.T) {
	r := newSecuredRealm(t, 1)
	ca, token := filepath.Join(r.dir, "ca.crt"), filepath.Join(r.dir, "token")
	listed := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(listed, "endpoints"), []byte("\ufeff# members\r\na:1, http://b:2 # two\r\n\r\nc\r\n"), 0o600))
	for _, c := range []struct {
		variables        []string
		endpoints        string
		token, tokenFile string
		secured          bool
	}{
		{},
		{variables: []string{"ENDPOINTS=a, b:1, a:7071,", "TOKEN=secret\n"}, endpoints: "a:7071 b:1", token: "secret"},
		{variables: []string{"ENDPOINTS=a", "CA=" + ca, "TOKEN=secret", "TOKEN_FILE=f"}, endpoints: "https://a:7071", tokenFile: "f", secured: true},
		{variables: []string{"ENDPOINTS=a", "CERTS=" + r.dir}, endpoints: "https://a:7071", tokenFile: token, secured: true},
		{variables: []string{"ENDPOINTS=a", "CERTS=" + r.dir, "TOKEN=secret"}, endpoints: "https://a:7071", token: "secret", secured: true},
		{variables: []string{"CERTS=" + listed, "CA=" + ca}, endpoints: "https://a:1 http://b:2 https://c:7071", secured: true},
		{variables: []string{"CERTS=" + listed, "ENDPOINTS=d"}, endpoints: "d:7071"},
		{variables: []string{"ENDPOINTS=http://d:1/v1"}, endpoints: "http://d:1"},
	} {
		cfg, err := configFrom(t, c.variables...)
		require.NoError(t, err, c.variables)
		require.Equal(t, []string{c.endpoints, c.token, c.tokenFile}, []string{strings.Join(cfg.Endpoints, " "), cfg.Token, cfg.TokenFile}, c.variables)
		require.Equal(t, c.secured, cfg.TLS != nil, c.variables)
	}

	cfg, err := configFrom(t, "CERTS="+r.dir, "ENDPOINTS="+r.members[0].addr)
	require.NoError(t, err)
	mustPut(t, open(t, cfg), "k", "v")

	require.NoError(t, os.WriteFile(filepath.Join(listed, "endpoints"), nil, 0o600))
	for _, variable := range []string{"CERTS=" + listed, "CERTS=" + t.TempDir(), "CERTS=" + ca, "CA=" + token, "CA=missing", "CLIENT_CERT=" + ca, "ENDPOINTS=,", "ENDPOINTS=ftp://a"} {
		_, err := configFrom(t, variable)
		name, _, _ := strings.Cut(variable, "=")
		require.ErrorContains(t, err, "TRIVET_"+name)
	}
}

func TestConfigFromEnvRefusesANearMissThatWouldSelectLocalhost(t *testing.T) {
	for _, name := range []string{"ENDPOINT", "ENDPIONTS", "endpoints", "CERT"} {
		t.Run(name, func(t *testing.T) {
			_, err := configFrom(t, name+"=a")
			require.ErrorContains(t, err, "did you mean")
			for _, harmless := range [][]string{{name + "=a", "ENDPOINTS=b"}, {name + "=", "PORT=tcp://a:1", "SERVICE_HOST=a", "POOL=p"}} {
				_, err = configFrom(t, harmless...)
				require.NoError(t, err, harmless)
			}
		})
	}
}
