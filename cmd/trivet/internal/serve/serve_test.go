package serve

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/raftnode"
)

// Browsers may also use the advertised host name.
func TestAllowedHostsIncludeTheAdvertisedHost(t *testing.T) {
	f := &serveFlags{allowHost: []string{"a.example"}}
	require.Equal(t, []string{"a.example", "n1.example"}, f.allowedHosts("https://n1.example:7071"))
	require.Equal(t, []string{"a.example", "::1"}, f.allowedHosts("http://[::1]:7071"))
	require.Equal(t, []string{"a.example"}, f.allowedHosts("http://:7071"))
	require.Equal(t, []string{"a.example"}, f.allowHost)
}

// --advertise-api accepts the syntax of --endpoints.
func TestAdvertiseAPIFlagAcceptsEndpointSyntax(t *testing.T) {
	for typed, want := range map[string]string{
		"10.0.0.1:7071":               "http://10.0.0.1:7071",
		" http://10.0.0.1:7071/v1/ ":  "http://10.0.0.1:7071",
		"https://trivet.example/a":    "https://trivet.example/a",
		"https://trivet.example/?a=b": "https://trivet.example/?a=b", // earlier releases accepted this
		"10.0.0.1":                    "",                            // the port is not always 7071
		"ftp://10.0.0.1:7071":         "",
	} {
		var cfg raftnode.Config
		err := (&serveFlags{advertiseAPI: typed, advertisePeer: "10.0.0.1:7171"}).advertise(&cfg, nil, nil)
		if want == "" {
			require.ErrorContains(t, err, "is not a URL such as http://10.0.0.1:7071", typed)
			continue
		}
		require.NoError(t, err, typed)
		require.Equal(t, want, cfg.AdvertiseAPI)
	}
}
