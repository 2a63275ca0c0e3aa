package target

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

var (
	errProfile = errors.New("cannot use the AWS profile")
	errNoKeys  = errors.New("it has no access key, credential_process or SSO role")
)

// profile is the AWS profile that the environment selects. It provides its credentials through the library, which
// ignores the other settings.
type profile struct {
	credentials.FileAWSCredentials
	// named is set if AWS_PROFILE selects the profile, and exists if the files have it or cannot be parsed.
	named, exists bool
	settings      map[string]string
	// serviceEndpoint is the endpoint_url for s3 in the services section that the profile names.
	serviceEndpoint string
}

// readProfile reads the profile's settings. An unreadable file is reported when the credentials are retrieved.
func readProfile() *profile {
	p := &profile{named: os.Getenv("AWS_PROFILE") != "", settings: map[string]string{}}
	p.Profile = cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	config, section := p.readFile("AWS_CONFIG_FILE", "config"), "profile "+p.Profile
	if p.Profile == "default" && !config.HasSection(section) {
		section = "default"
	}
	for _, s := range []*ini.Section{config.Section(section), p.readFile("AWS_SHARED_CREDENTIALS_FILE", "credentials").Section(p.Profile)} {
		for _, key := range s.Keys() {
			p.settings[key.Name()], p.exists = key.Value(), true
		}
	}
	for _, line := range config.Section("services " + p.settings["services"]).Key("s3").NestedValues() {
		if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == "endpoint_url" {
			p.serviceEndpoint = strings.TrimSpace(value)
		}
	}
	return p
}

func (p *profile) readFile(variable, name string) *ini.File {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", name)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return ini.Empty()
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, text)
	if err != nil {
		p.exists = true
		return ini.Empty()
	}
	return file
}

// endpoint returns the profile's URL for S3, or "".
func (p *profile) endpoint() string {
	if strings.EqualFold(cmp.Or(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), p.settings["ignore_configured_endpoint_urls"]), "true") {
		return ""
	}
	return cmp.Or(p.serviceEndpoint, p.settings["endpoint_url"])
}

// RetrieveWithCredContext returns the profile's credentials, or an error that wraps errProfile.
func (p *profile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.FileAWSCredentials.RetrieveWithCredContext(cc)
	switch {
	case err == nil && v.AccessKeyID != "":
		return v, nil
	case err == nil && p.settings["role_arn"] != "":
		err = errors.New("role_arn is not supported: use another profile with credential_process = aws configure export-credentials --profile " + p.Profile)
	case err == nil:
		err = errNoKeys
	case ini.IsErrDelimiterNotFound(err), ini.IsErrEmptyKeyName(err): // these errors quote the line, which may be a secret
		err = errors.New("a line of the config or credentials file is not of the form name = value")
	case p.settings["credential_process"] != "" && p.settings["sso_role_name"] == "":
		err = fmt.Errorf("its credential_process failed: %w", err)
	}
	return credentials.Value{}, fmt.Errorf("%w %q: %w", errProfile, p.Profile, err)
}
