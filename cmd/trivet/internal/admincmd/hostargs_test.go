package admincmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
)

func TestCertInitParsesAndValidatesItsHostArguments(t *testing.T) {
	hosts, err := parseHosts([]string{"n1=10.0.0.1:9000,n1.example", "n2=[fd00::2]:7071 n3=fd00::3", "n4=a_b.example."})
	require.NoError(t, err)
	require.Equal(t, []certs.Host{
		{ID: "n1", Names: []string{"10.0.0.1", "n1.example"}, API: "https://10.0.0.1:9000"},
		{ID: "n2", Names: []string{"fd00::2"}, API: "https://[fd00::2]:7071"},
		{ID: "n3", Names: []string{"fd00::3"}, API: "https://[fd00::3]:7071"},
		{ID: "n4", Names: []string{"a_b.example."}, API: "https://a_b.example.:7071"},
	}, hosts)
	for arg, says := range map[string]string{
		"n1":                      "is not ID=HOST",
		"admin=h":                 "admin is reserved",
		"n1=https://h":            "omit the scheme",
		"n1=h:65536":              "from 1 to 65535",
		"n1=h:0":                  "from 1 to 65535",
		"n1=h:":                   "from 1 to 65535",
		"n1=10.0.0.300":           "four numbers from 0 to 255",
		"n1=10.0.0":               "four numbers from 0 to 255",
		"n1=0.0.0.0":              "specify the address that clients use",
		"n1=a..b":                 "is not a host name or address",
		"n1=-a":                   "is not a host name or address",
		"n1=a,":                   "is not a host name or address",
		"n1=a*b":                  "is not a host name or address",
		"n1=bücher.example":       "begins with xn--",
		"n1=a n1=b":               "member IDs and addresses must be unique",
		"n1=10.0.0.1 n2=10.0.0.1": "member IDs and addresses must be unique",
	} {
		_, err := parseHosts([]string{arg})
		require.ErrorContains(t, err, says, arg)
	}
}
