package target

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// profile is the AWS profile that the environment selects.
type profile struct {
	name string
	// named is set if AWS_PROFILE selects the profile, and exists if the files have it or cannot be parsed.
	named, exists bool
	settings      map[string]string
	// serviceEndpoint is the endpoint_url for s3 in the services section that the profile names.
	serviceEndpoint string
	// ssoFile and ssoSection locate the setting sso_role_name.
	ssoFile, ssoSection string
	// err says why a file could not be read.
	err error
}

// awsSyntax makes the parser read a file as AWS does: sections inherit nothing, the names of settings have any case,
// and a value may contain # and quotes.
//
// The AWS SDK's own package cannot replace this code. It runs credential_process with sh, which the container image lacks,
// quotes that command's secret output in its errors, and skips the first section after a byte order mark.
var awsSyntax = ini.LoadOptions{
	AllowNestedValues: true, ChildSectionDelimiter: "\n", SpaceBeforeInlineComment: true, PreserveSurroundedQuote: true, IgnoreContinuation: true,
	InsensitiveKeys: true,
}

// readProfile reads the profile's settings. Those in the credentials file override those in the config file.
func readProfile() *profile {
	p := &profile{name: cmp.Or(os.Getenv("AWS_PROFILE"), "default"), named: os.Getenv("AWS_PROFILE") != "", settings: map[string]string{}}
	config, path := p.readFile("AWS_CONFIG_FILE", "config")
	section := "profile " + p.name
	if p.name == "default" && !config.HasSection(section) {
		section = "default"
	}
	p.merge(config, path, section)
	keys, path := p.readFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	p.merge(keys, path, p.name)
	for _, line := range config.Section("services " + p.settings["services"]).Key("s3").NestedValues() {
		if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == "endpoint_url" {
			p.serviceEndpoint = strings.TrimSpace(value)
		}
	}
	return p
}

// merge adds the settings of a section, if the file has it.
func (p *profile) merge(file *ini.File, path, section string) {
	s, err := file.GetSection(section)
	if err != nil {
		return
	}
	p.exists = true
	if s.HasKey("aws_access_key_id") { // the parts of two access keys must not be mixed
		delete(p.settings, "aws_secret_access_key")
		delete(p.settings, "aws_session_token")
	}
	if s.HasKey("sso_role_name") {
		p.ssoFile, p.ssoSection = path, section
	}
	for name, value := range s.KeysHash() {
		if name != "credential_process" {
			value = strings.Trim(value, `"'`)
		}
		p.settings[name] = value
	}
}

// readFile returns an empty file if it is missing or unreadable.
func (p *profile) readFile(variable, name string) (_ *ini.File, path string) {
	path = os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", name)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			p.err = err
		}
		return ini.Empty(), path
	}
	file, err := ini.LoadSources(awsSyntax, text)
	if err != nil { // the parser's error quotes the line, which may be a secret
		p.exists, p.err = true, errors.New("a line of "+path+" is not of the form name = value")
		return ini.Empty(), path
	}
	return file, path
}

// endpoint returns the profile's URL for S3, or "".
func (p *profile) endpoint() string {
	if strings.EqualFold(cmp.Or(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), p.settings["ignore_configured_endpoint_urls"]), "true") {
		return ""
	}
	return cmp.Or(p.serviceEndpoint, p.settings["endpoint_url"])
}
