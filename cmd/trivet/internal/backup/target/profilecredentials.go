package target

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/kballard/go-shellquote"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

var (
	errProfile = errors.New("cannot use the AWS profile")
	errNoKeys  = errors.New("it has no access key, credential_process or SSO role")
)

// profileCredentials provides the credentials of the profile. It reads the files each time, so a rotated access key takes
// effect without a restart.
//
// The library's provider is used only for SSO, because it mixes the settings of profiles named a and a.b.
type profileCredentials struct{ credentials.Expiry }

// Retrieve completes the library's interface.
func (c *profileCredentials) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(nil)
}

// RetrieveWithCredContext returns the profile's credentials, or an error that wraps errProfile.
func (c *profileCredentials) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	p := readProfile()
	v, err := p.credentials(cc)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%w %q: %w", errProfile, p.name, err)
	}
	if !v.Expiration.IsZero() {
		c.SetExpiration(v.Expiration, credentials.DefaultExpiryWindow)
	}
	v.SignerType = credentials.SignatureV4
	return v, nil
}

// credentials uses the first source that the profile has, in the order of the AWS SDK for Go.
func (p *profile) credentials(cc *credentials.CredContext) (v credentials.Value, err error) {
	id, secret := p.settings["aws_access_key_id"], p.settings["aws_secret_access_key"]
	switch {
	case p.err != nil:
		return v, p.err
	case !p.exists:
		return v, errors.New("neither the config file nor the credentials file has it")
	case p.settings["role_arn"] != "": // the profile's keys only serve to assume the role, and are another identity
		return v, errors.New("role_arn is not supported: use another profile with credential_process = aws configure export-credentials --profile " + p.name)
	case id != "" && secret != "":
		return credentials.Value{AccessKeyID: id, SecretAccessKey: secret, SessionToken: p.settings["aws_session_token"]}, nil
	case id != "" || secret != "":
		return v, errors.New("it needs both aws_access_key_id and aws_secret_access_key")
	case p.settings["sso_role_name"] != "":
		return p.ssoCredentials(cc)
	case p.settings["credential_process"] != "":
		if v, err = runCredentialProcess(p.settings["credential_process"]); err != nil {
			return v, fmt.Errorf("its credential_process failed: %w", err)
		}
		return v, nil
	}
	return v, errNoKeys
}

// ssoCredentials asks the library, unless that would take a missing setting from another profile.
func (p *profile) ssoCredentials(cc *credentials.CredContext) (credentials.Value, error) {
	file, err := ini.Load(p.ssoFile) // as the library parses it
	if err != nil {
		return credentials.Value{}, fmt.Errorf("cannot parse %s", p.ssoFile)
	}
	for _, key := range file.Section(p.ssoSection).ParentKeys() {
		name := key.Name()
		if _, own := p.settings[name]; !own && (name == "aws_access_key_id" || name == "sso_session" || name == "sso_account_id") {
			return credentials.Value{}, fmt.Errorf("it would inherit %s from another profile: remove the dot from its name", name)
		}
	}
	return (&credentials.FileAWSCredentials{Filename: p.ssoFile, Profile: p.ssoSection}).RetrieveWithCredContext(cc)
}

// runCredentialProcess runs a command without a shell. Its quotes and escapes are those of a POSIX shell.
func runCredentialProcess(command string) (v credentials.Value, err error) {
	args, err := shellquote.Split(command)
	if err != nil || len(args) == 0 {
		return v, cmp.Or(err, errors.New("it has no command"))
	}
	out, err := exec.Command(args[0], args[1:]...).Output()
	if err != nil {
		return v, err
	}
	var issued struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	if err := json.Unmarshal(out, &issued); err != nil {
		return v, err
	}
	if issued.AccessKeyID == "" || issued.SecretAccessKey == "" {
		return v, errors.New("its output has no access key")
	}
	return credentials.Value{AccessKeyID: issued.AccessKeyID, SecretAccessKey: issued.SecretAccessKey, SessionToken: issued.SessionToken, Expiration: issued.Expiration}, nil
}
