package target

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const profileKeys = "aws_access_key_id = from-profile\naws_secret_access_key = s\n"

// useProfile selects the profile p, which has these settings, in an empty home directory.
func useProfile(t *testing.T, settings string) {
	home := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(home, "config"), []byte("[profile p]\n"+settings), 0o600))
	t.Setenv("HOME", home)
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(home, "config"))
	t.Setenv("AWS_PROFILE", "p")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
}

func TestABucketIsFoundInTheRegionOfTheProfileOrInTheDefaultRegion(t *testing.T) {
	m, _ := newMock(t)
	useProfile(t, profileKeys+"region = eu-west-1\n")
	for _, region := range []string{"eu-west-1", defaultRegion, "ap-south-1"} {
		m.fault = func(w http.ResponseWriter, r *http.Request) bool {
			wrong := !strings.Contains(r.Header.Get("Authorization"), "/"+region+"/")
			if wrong {
				refuse(w, http.StatusBadRequest, "AuthorizationHeaderMalformed")
			}
			return wrong
		}
		to, err := Open("s3://bucket", Options{Endpoint: m.url})
		require.NoError(t, err)
		if err := create(to, region, nil); region == "ap-south-1" {
			require.ErrorContains(t, err, "--s3-region")
		} else {
			require.NoError(t, err)
		}
	}
}

// This test sends no request.
func TestAProfileSelectsTheEndpoint(t *testing.T) {
	for settings, want := range map[string]string{
		"endpoint_url = http://127.0.0.1:1\r\n": "s3://bucket?endpoint=127.0.0.1:1",
		"endpoint_url = http://127.0.0.1:1\nservices = s\n[services s]\ns3 =\n  endpoint_url = http://127.0.0.1:2\nsqs =\n  endpoint_url = http://127.0.0.1:3\n": "s3://bucket?endpoint=127.0.0.1:2",
		"endpoint_url = http://127.0.0.1:1\nignore_configured_endpoint_urls = true\n":                                                                            "s3://bucket",
	} {
		useProfile(t, profileKeys+settings)
		to, err := Open("s3://bucket", Options{})
		require.NoError(t, err)
		require.Equal(t, want, Label(to))
	}

	// No profile redirects an access key from the environment.
	useProfile(t, "endpoint_url = http://127.0.0.1:1\n[default]\nendpoint_url = http://127.0.0.1:1\n")
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	for _, name := range []string{"", "p"} {
		t.Setenv("AWS_PROFILE", name)
		warned := false
		to, err := Open("s3://bucket", Options{Warn: func(string) { warned = true }})
		require.NoError(t, err)
		require.Equal(t, "s3://bucket", Label(to))
		require.Equal(t, name != "", warned)
	}
}

func TestAnUnusableProfileIsExplained(t *testing.T) {
	m, _ := newMock(t)
	for settings, says := range map[string]string{
		"role_arn = arn\nsource_profile = base\n":                  "role_arn is not supported",
		"credential_process = false now\n":                         "credential_process failed",
		"sso_role_name = r\nsso_account_id = 1\nsso_session = s\n": "aws sso login",
		"region = eu-west-1\n":                                     "it has no access key",
		"aws_secret_access_key hunter2\n":                          "name = value",
	} {
		useProfile(t, settings)
		t.Setenv(fullURIVariable, "")
		_, err := Open("s3://bucket", Options{Endpoint: m.url})
		require.ErrorContains(t, err, says)
		require.NotContains(t, err.Error(), "hunter2")

		t.Setenv(fullURIVariable, m.url)
		var warning string
		_, err = Open("s3://bucket", Options{Endpoint: m.url, Warn: func(text string) { warning = text }})
		require.NoError(t, err)
		require.Contains(t, warning, says)
	}
}
