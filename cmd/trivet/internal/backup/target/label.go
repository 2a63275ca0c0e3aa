package target

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Label identifies a target from Open in metrics: a directory by its absolute path, and a bucket by its URL and, outside
// AWS, the host of its service. A name that may have credentials in it is replaced by a short hash.
func Label(t Target) string {
	b, ok := t.(*bucket)
	if !ok {
		path, err := filepath.Abs(t.String())
		if err != nil { // the working directory is gone
			path = t.String()
		}
		return redact(path, "@?")
	}
	label := "s3://" + redact(strings.TrimPrefix(b.String(), "s3://"), "@?:")
	if endpoint := b.core.Load().EndpointURL(); !s3utils.IsAmazonEndpoint(*endpoint) {
		label += "?endpoint=" + endpoint.Host
	}
	return label
}

// redact replaces name with a short hash if it contains any character of suspect, the characters that delimit
// credentials in a URL. A secret may itself contain those characters, so no part of the name is safe to show.
func redact(name, suspect string) string {
	if !strings.ContainsAny(name, suspect) {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("redacted-%x", sum[:4])
}
