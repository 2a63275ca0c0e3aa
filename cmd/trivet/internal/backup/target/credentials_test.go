package target

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// isolateFromAWS keeps tests from using the credentials or the role of the machine that runs them.
func isolateFromAWS() {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	os.Setenv("AWS_CONFIG_FILE", os.DevNull)
	ecsAgent = "http://ecs-agent-is-not-mocked:x" // an invalid URL, so that no request can be sent
}

// issuer is a mock of STS and of the credential agents. Its nth response has the access key "role-n".
type issuer struct {
	url, tokenFile string
	mu             sync.Mutex
	lifetime       time.Duration
	fault          http.HandlerFunc
	// proofs has what each request presented, and signers the access key and session token of each S3 request.
	proofs, signers []string
}

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.proofs = append(i.proofs, strings.Join(strings.Fields(r.URL.Path+" "+r.Header.Get("Authorization")+" "+r.FormValue("RoleArn")+" "+r.FormValue("WebIdentityToken")), " "))
	n, expires := len(i.proofs), time.Now().Add(i.lifetime).UTC().Format(time.RFC3339)
	switch {
	case i.fault != nil:
		i.fault(w, r)
	case r.FormValue("Action") == "AssumeRoleWithWebIdentity":
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>role-%d</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>session-%[1]d</SessionToken><Expiration>%s</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, n, expires)
	default:
		fmt.Fprintf(w, `{"AccessKeyId":"role-%d","SecretAccessKey":"s","Token":"session-%[1]d","Expiration":%q}`, n, expires)
	}
}

// withRole returns a bucket whose only credentials are those of an issuer. The variables may contain URL and FILE.
func withRole(t *testing.T, variables ...string) (*issuer, *bucket) {
	m, _ := newMock(t)
	i := &issuer{lifetime: time.Hour, tokenFile: filepath.Join(t.TempDir(), "token")}
	require.NoError(t, os.WriteFile(i.tokenFile, []byte("first"), 0o600))
	srv := httptest.NewServer(i)
	t.Cleanup(srv.Close)
	before := ecsAgent
	i.url, ecsAgent = srv.URL, srv.URL
	t.Cleanup(func() { ecsAgent = before })
	for _, v := range append([]string{"AWS_ACCESS_KEY_ID=", "AWS_ENDPOINT_URL_STS=URL"}, variables...) {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, strings.NewReplacer("URL", i.url, "FILE", i.tokenFile).Replace(value))
	}
	m.fault = func(_ http.ResponseWriter, r *http.Request) bool {
		_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		key, _, _ = strings.Cut(key, "/")
		i.mu.Lock()
		defer i.mu.Unlock()
		i.signers = append(i.signers, key+" "+r.Header.Get("X-Amz-Security-Token"))
		return false
	}
	to, err := Open("s3://bucket", Options{Endpoint: m.url})
	require.NoError(t, err)
	return i, to.(*bucket)
}

func TestAWSRoleCredentialsAreUsedAndRenewed(t *testing.T) {
	for name, row := range map[string]struct{ variables, proofs []string }{
		"EKS service account": {[]string{webIdentityVariable + "=FILE", "AWS_ROLE_ARN=arn"}, []string{"/ arn first", "/ arn rotated"}},
		"EKS Pod Identity":    {[]string{fullURIVariable + "=URL/v1", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=FILE"}, []string{"/v1 first", "/v1 rotated"}},
		"ECS task":            {[]string{relativeURIVariable + "=/v2/task"}, []string{"/v2/task", "/v2/task"}},
		"other agents":        {[]string{fullURIVariable + "=URL/x", "AWS_CONTAINER_AUTHORIZATION_TOKEN=fixed"}, []string{"/x fixed", "/x fixed"}},
	} {
		t.Run(name, func(t *testing.T) {
			i, to := withRole(t, row.variables...)
			i.lifetime = -time.Second
			require.NoError(t, create(to, "a", nil))
			i.lifetime = time.Hour
			require.NoError(t, os.WriteFile(i.tokenFile, []byte("rotated"), 0o600))
			require.NoError(t, create(to, "b", nil))
			require.NoError(t, create(to, "c", nil))
			require.Equal(t, row.proofs, i.proofs)
			require.Equal(t, []string{"role-1 session-1", "role-2 session-2", "role-2 session-2"}, i.signers)
		})
	}
}

func TestAccessKeysTakePrecedenceOverARole(t *testing.T) {
	i, to := withRole(t, fullURIVariable+"=URL", "AWS_ACCESS_KEY_ID=id")
	require.NoError(t, create(to, "a", nil))
	require.Empty(t, i.proofs)
	require.Equal(t, []string{"id "}, i.signers)
}

func TestRoleCredentialsStayInUseAfterAFailedRenewal(t *testing.T) {
	i, to := withRole(t, fullURIVariable+"=URL")
	require.NoError(t, create(to, "a", nil))
	i.fault = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }
	to.credentials.Expire()
	require.NoError(t, create(to, "b", nil))
	require.NoError(t, create(to, "c", nil))
	require.Len(t, i.proofs, 2)
}

// Nothing is sent without credentials, nothing but the named endpoint is asked, and the failure is not permanent.
func TestNothingIsSentIfARoleYieldsNoCredentials(t *testing.T) {
	for says, fault := range map[string]http.HandlerFunc{
		"403 Forbidden": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
		"no access key": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"Expiration":"2999-01-01T00:00:00Z"}`) },
		"302 Found":     func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/elsewhere", http.StatusFound) },
	} {
		t.Run(says, func(t *testing.T) {
			i, to := withRole(t, fullURIVariable+"=URL")
			i.fault = fault
			require.Regexp(t, "^s3://bucket/a: cannot get the credentials of the role that "+fullURIVariable+" names: .*"+says, create(to, "a", nil))
			require.Empty(t, i.signers)
			require.NotContains(t, i.proofs, "/elsewhere")
			i.fault = nil
			require.NoError(t, create(to, "a", nil))
		})
	}
}

// This test only parses text. It opens no target and no connection.
func TestTheEnvironmentSelectsTheAWSRoleEndpoint(t *testing.T) {
	for _, row := range []struct {
		env           map[string]string
		endpoint, err string
	}{
		{env: nil, err: "no S3 credentials"},
		{env: map[string]string{"AWS_ROLE_ARN": "arn", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "f"}, err: "no S3 credentials"},
		{env: map[string]string{webIdentityVariable: "f"}, endpoint: "https://sts.eu-west-1.amazonaws.com"},
		{env: map[string]string{webIdentityVariable: "f", "AWS_REGION": "cn-north-1"}, endpoint: "https://sts.cn-north-1.amazonaws.com.cn"},
		{env: map[string]string{webIdentityVariable: "f", "AWS_ENDPOINT_URL": "http://s3.invalid"}, endpoint: "http://s3.invalid"},
		{env: map[string]string{relativeURIVariable: "@host.invalid/"}, err: "must begin with a slash"},
		{env: map[string]string{fullURIVariable: "https://agent.invalid"}, endpoint: "https://agent.invalid"},
		{env: map[string]string{fullURIVariable: "http://[::1]:80/x"}, endpoint: "http://[::1]:80/x"},
		{env: map[string]string{fullURIVariable: "http://agent.invalid"}, err: "must use HTTPS"},
		{env: map[string]string{fullURIVariable: "https://[fe80::1]"}, err: "metadata services are not used"},
		{env: map[string]string{fullURIVariable: "/v1/credentials"}, err: "is not an HTTP URL"},
	} {
		s, err := findRole(func(name string) string { return row.env[name] }, "eu-west-1")
		if row.err != "" {
			require.ErrorContains(t, err, row.err, row.env)
			continue
		}
		require.NoError(t, err, row.env)
		require.Equal(t, row.endpoint, s.endpoint)
	}
}
