package admincmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHealthCheckSkipsOnlyContainersWithoutAMember(t *testing.T) {
	for commandLine, skipped := range map[string]bool{
		"/usr/bin/trivet backup run":                      true,
		"/sbin/docker-init -- /usr/bin/trivet backup run": true,
		"/usr/bin/trivet serve --id n1":                   false,
		"/sbin/docker-init -- /usr/bin/trivet serve":      false,
		"/usr/bin/trivet dev":                             false,
		"/bin/sh /entrypoint.sh":                          false,
		"runuser -u trivet -- /entrypoint.sh":             false,
		"/sbin/tini -- gosu trivet /entrypoint.sh":        false,
		"/sbin/init": false,
	} {
		require.Equal(t, skipped, runsNoMember(strings.ReplaceAll(commandLine+" ", " ", "\x00")), commandLine)
	}
}
