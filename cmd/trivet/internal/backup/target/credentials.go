package target

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// findCredentials returns the first credentials that it finds in the access key variables, the profile, or a
// role that the environment names. A role's credentials are fetched by the first request.
// A profile that fails is an error, because the role would be another identity.
func findCredentials(p *profile, region string) (_ *credentials.Credentials, fromProfile bool, _ error) {
	static := credentials.NewEnvAWS()
	v, profileErr := static.GetWithContext(nil)
	if fromProfile = v.AccessKeyID == "" && v.SecretAccessKey == ""; fromProfile {
		static = credentials.New(&profileCredentials{})
		v, profileErr = static.GetWithContext(nil)
	}
	if v.AccessKeyID != "" {
		if strings.ContainsAny(v.AccessKeyID+v.SecretAccessKey+v.SessionToken, "\r\n") {
			return nil, false, errors.New("the S3 credentials contain a line break: save the file that sets them with Unix line endings")
		}
		return static, fromProfile, nil
	}
	// A profile may have only settings, and the default profile need not exist.
	if profileErr != nil && !errors.Is(profileErr, errNoKeys) && (p.named || p.exists) {
		return nil, false, profileErr
	}
	source, err := findRole(os.Getenv, region)
	switch {
	case errors.Is(err, errNoCredentials) && profileErr != nil && p.named:
		return nil, false, profileErr
	case err != nil:
		return nil, false, err
	}
	from, err := source.credentials()
	return from, false, err
}

var errNoCredentials = errors.New("no S3 credentials found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE for a profile in ~/.aws/credentials, " +
	"or give the EKS pod or ECS task a role; EC2 instance profiles are not used")

func (s roleSource) credentials() (*credentials.Credentials, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	if s.variable != webIdentityVariable {
		transport.Proxy = nil // an agent is local, and its response is a secret
	}
	// Without an Endpoint, the provider falls back to the instance metadata service. With one, and without redirects,
	// it contacts nothing else.
	provider := &credentials.IAM{Endpoint: s.endpoint, Client: &http.Client{
		Transport:     transport,
		Timeout:       roleTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	return credentials.New(&role{IAM: provider, variable: s.variable}), nil
}

// roleTimeout limits a request for credentials, which the library detaches from the caller's context.
const roleTimeout = 10 * time.Second

// The variables that name a role, in the provider's order of precedence.
const (
	webIdentityVariable = "AWS_WEB_IDENTITY_TOKEN_FILE"            // EKS service accounts
	relativeURIVariable = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" // ECS task roles
	fullURIVariable     = "AWS_CONTAINER_CREDENTIALS_FULL_URI"     // EKS Pod Identity
)

// ecsAgent is the base of relative URIs. Tests replace it with a mock.
var ecsAgent = credentials.DefaultECSRoleEndpoint

// agentHosts are the addresses of the credential agents of ECS and EKS.
var agentHosts = []string{"169.254.170.2", "169.254.170.23", "fd00:ec2::23"}

// awsLocalServices is the IPv6 range of the AWS services that have link-local addresses in IPv4, such as
// instance metadata.
var awsLocalServices = netip.MustParsePrefix("fd00:ec2::/32")

// roleSource is the URL that issues a role's credentials, and the variable that selected it.
type roleSource struct{ variable, endpoint string }

// findRole returns the role that the environment names. It performs no I/O.
func findRole(getenv func(string) string, region string) (s roleSource, err error) {
	switch {
	case getenv(webIdentityVariable) != "":
		region = cmp.Or(getenv("AWS_REGION"), region)
		sts := "https://sts." + region + ".amazonaws.com"
		if strings.HasPrefix(region, "cn-") {
			sts += ".cn"
		}
		s = roleSource{webIdentityVariable, cmp.Or(getenv("AWS_ENDPOINT_URL_STS"), getenv("AWS_ENDPOINT_URL"), sts)}
	case getenv(relativeURIVariable) != "":
		if !strings.HasPrefix(getenv(relativeURIVariable), "/") { // anything else would change the host
			return s, fmt.Errorf("%s must begin with a slash", relativeURIVariable)
		}
		s = roleSource{relativeURIVariable, ecsAgent + getenv(relativeURIVariable)}
	case getenv(fullURIVariable) != "":
		s = roleSource{fullURIVariable, getenv(fullURIVariable)}
	default:
		return s, errNoCredentials
	}
	return s, s.check()
}

// check rejects an endpoint that is not an HTTP URL, the address of a metadata service, and a full URI that
// uses plain HTTP for any host but loopback or the agent of ECS or EKS.
func (s roleSource) check() error {
	u, err := url.Parse(s.endpoint)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return fmt.Errorf("%s is set, but the endpoint for its credentials, %q, is not an HTTP URL", s.variable, s.endpoint)
	}
	ip, _ := netip.ParseAddr(u.Hostname()) // the zero Addr if the host is a name
	switch {
	case slices.Contains(agentHosts, u.Hostname()), ip.IsLoopback(), u.Hostname() == "localhost":
	case ip.IsLinkLocalUnicast(), awsLocalServices.Contains(ip):
		return fmt.Errorf("%s is set, but %s is not the credential agent of ECS or EKS, and metadata services are not used", s.variable, u.Hostname())
	case u.Scheme == "http" && s.variable == fullURIVariable:
		return fmt.Errorf("%s must use HTTPS, a loopback address, or the credential agent of ECS or EKS", s.variable)
	}
	return nil
}

// role provides temporary credentials, and renews them before they expire. The library serializes its calls.
type role struct {
	*credentials.IAM
	variable string
	current  credentials.Value
}

// RetrieveWithCredContext renews the credentials. If that fails, it returns the current ones, provided that
// they remain valid for more than a minute.
func (r *role) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := r.IAM.RetrieveWithCredContext(cc)
	if err == nil && (v.AccessKeyID == "" || v.SecretAccessKey == "") {
		err = errors.New("the response has no access key")
	}
	if err == nil {
		r.current = v
		return v, nil
	}
	// Keep the current credentials for a minute before the next attempt, so that a hanging endpoint does not
	// delay every request.
	if retry := time.Now().Add(time.Minute); retry.Before(r.current.Expiration) {
		r.SetExpiration(retry, 0)
		return r.current, nil
	}
	r.SetExpiration(time.Time{}, 0)
	return credentials.Value{}, fmt.Errorf("%w that %s names: %v", errRole, r.variable, err)
}

var errRole = errors.New("cannot get the credentials of the role")
