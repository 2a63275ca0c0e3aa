package indexcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/internal/jsondoc"
)

// sampledDocuments is the number of documents that checkDots examines.
const sampledDocuments = 100

// checkDots examines a field such as profile.email, which names one top-level field with a dot in its name, but
// is usually meant as a nested field. It samples the documents: it fails if they have only the nested field,
// and warns if they have neither.
func checkDots(ctx context.Context, stderr io.Writer, c *client.Client, prefix, field string) error {
	advice := cli.DottedFieldAdvice(field)
	literal, valid := jsondoc.ParsePointer(jsonobj.Pointer(field))
	if advice == "" || !valid {
		return nil
	}
	nested := false
	for item, err := range c.List(ctx, client.Prefix(prefix), client.Limit(sampledDocuments)) {
		if err != nil { // for example, no permission to read; the check is best effort
			break
		}
		if document := jsonobj.Document(item.Value); document != nil && document[0] == '{' {
			members := jsonobj.Members(document)
			if jsonobj.Follow(members, literal) != nil {
				return nil
			}
			nested = nested || jsonobj.Follow(members, strings.Split(strings.Join(literal, "."), ".")) != nil
		}
	}
	if nested {
		return cli.Failf(cli.ExitUsage, "--field: %s; the documents have only the nested field, so no index was created", advice)
	}
	fmt.Fprintln(stderr, "trivet: warning: --field:", advice)
	return nil
}
