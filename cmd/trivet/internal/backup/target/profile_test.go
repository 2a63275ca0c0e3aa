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
		"role_arn = arn\nsource_profile = p\n" + profileKeys:       "role_arn is not supported",
		"credential_process = cat 'unclosed\n":                     "credential_process failed",
		"credential_process = false\n":                             "credential_process failed",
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
		if _, err = Open("s3://bucket", Options{Endpoint: m.url}); says == "it has no access key" {
			require.NoError(t, err, "a profile with only settings can be combined with a role")
		} else {
			require.ErrorContains(t, err, says, "the role is another identity")
		}
	}
}

// This test sends no request.
func TestAProfileUsesOnlyItsOwnCredentials(t *testing.T) {
	dir := t.TempDir()
	issued := filepath.Join(dir, "issued no#1.json")
	require.NoError(t, os.WriteFile(issued, []byte(`{"Version":1,"AccessKeyId":"process","SecretAccessKey":"s"}`), 0o600))
	useProfile(t, profileKeys+"[profile p.sso]\nsso_role_name = r\nsso_account_id = 1\nsso_session = s\n"+
		"[profile a.process]\ncredential_process = cat  \""+issued+"\"\n[profile a.quoted]\ncredential_process = 'cat' '"+issued+"'\n[profile a.none]\nregion = eu-west-1\n")
	keys := filepath.Join(dir, "credentials")
	require.NoError(t, os.WriteFile(keys, []byte("[a]\naws_access_key_id = a\naws_secret_access_key = \"s\" # comment\naws_session_token = t\n"+
		"[a.keys]\naws_access_key_id = keys\naws_secret_access_key = s#;s\n[Upper]\nAWS_ACCESS_KEY_ID = upper\nAws_Secret_Access_Key = s\n"), 0o600))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", keys)
	for name, want := range map[string]string{
		"a": "a/s/t", "a.keys": "keys/s#;s/", "a.process": "process/s/", "a.quoted": "process/s/", "Upper": "upper/s/",
		"a.none": "it has no access key", "a.missing": "neither the config file", "p.sso": "would inherit aws_access_key_id",
	} {
		t.Setenv("AWS_PROFILE", name)
		b, err := newBucket("bucket", Options{Endpoint: "http://127.0.0.1:1"})
		if !strings.Contains(want, "/") {
			require.ErrorContains(t, err, want, name)
			continue
		}
		require.NoError(t, err, name)
		v, err := b.credentials.GetWithContext(nil)
		require.NoError(t, err, name)
		require.Equal(t, want, v.AccessKeyID+"/"+v.SecretAccessKey+"/"+v.SessionToken, name)
	}
}
