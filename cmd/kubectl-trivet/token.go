package main

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"trivet/internal/access"
	"trivet/internal/certs"
)

// clientLabel marks the Secrets whose ca.crt a rotation updates. Its value is the cluster's name.
const clientLabel = "trivet/client-of"

func newToken(c *cluster) *cobra.Command {
	return &cobra.Command{
		Use:   "token NAME -- PERMISSIONS",
		Short: "Create a Secret for a client",
		Long: `Create an API token, and store it with ca.crt and the endpoints in the Secret
NAME. A client mounts that Secret, and sets TRIVET_CERTS to its path.
PERMISSIONS are the flags of trivet token create.

If the Secret already has a token, the command asks before it replaces it. The
old token stays valid until you revoke it.`,
		Example: `  kubectl trivet token web -- --write carts/ --lock carts/
  kubectl trivet token trivet-backup -- --admin`,
		Args: takes(2, math.MaxInt),
		RunE: c.changing(func(ctx context.Context, args []string) error { return c.createToken(ctx, args[0], args[1:]) }),
	}
}

func (c *cluster) createToken(ctx context.Context, name string, permissions []string) error {
	if !c.secured() {
		return errUnsecured
	}
	if err := checkName(name); err != nil {
		return err
	}
	ca, err := c.currentCAs(ctx)
	if err != nil {
		return err
	}
	s, err := get[secret](ctx, c, "secret", name)
	switch {
	case err != nil:
		return err
	case s == nil:
		s = newSecret(name)
	case s.Data == nil || s.Metadata.Labels[clientLabel] != c.name && name != c.backupName():
		return fmt.Errorf("the Secret %s exists, and was not created for a client of this cluster: choose another name", name)
	default:
		if err := c.confirm(ctx, "The token in the Secret %s will be replaced. The old one stays valid until you revoke it.", name); err != nil {
			return err
		}
	}
	v, err := c.survey(ctx, c.ids(maxMembers))
	if err != nil {
		return err
	}
	token, err := c.trivet(ctx, v.via, append([]string{"token", "create", name}, permissions...)...)
	if err != nil {
		return err
	}
	c.state = "A token was created, but may not have been stored."
	if text := strings.TrimSpace(string(token)); !access.IsSecret(text) {
		return errors.New("trivet token create printed no secret: pass only permissions and --ttl")
	}
	c.step("storing the token in the Secret %s", name)
	if s.Metadata.Labels == nil {
		s.Metadata.Labels = map[string]string{}
	}
	s.Metadata.Labels[clientLabel] = c.name
	s.Data[certs.TokenFile], s.Data[certs.CAFile], s.Data[certs.EndpointsFile] = token, ca, c.endpoints()
	if err := c.save(ctx, s); err != nil {
		return err
	}
	if name == c.backupName() {
		c.state = "The token is stored, and the backup will read it within minutes."
		return c.restartBackup(ctx)
	}
	return nil
}

// checkToken returns nil if the cluster accepts the token in a client's Secret.
func (c *cluster) checkToken(ctx context.Context, s *secret) error {
	v, err := c.survey(ctx, c.ids(maxMembers))
	if err == nil {
		_, err = c.kubectl(ctx, s.Data[certs.TokenFile], c.asAdmin(v.via, "token", "self")...)
	}
	return err
}

// trustedCAs returns the certificates that clients must trust: two during a rotation, and otherwise one.
func (c *cluster) trustedCAs() ([]byte, error) {
	found, err := certs.ReadCerts(c.adminFile(certs.CAFile))
	return encodeCerts(found...), err
}

// currentCAs is like trustedCAs, but refuses a copy of the directory from before a rotation, whose admin token still works.
func (c *cluster) currentCAs(ctx context.Context) ([]byte, error) {
	trusted, err := c.trustedCAs()
	if err != nil {
		return nil, err
	}
	s, err := get[secret](ctx, c, "secret", c.certsSecret())
	if err != nil {
		return nil, err
	}
	has := fingerprints(trusted)
	op, _ := c.unfinished()
	stale := op.CA != "" && !slices.Contains(has, op.CA)
	if s != nil { // rotate-ca creates a lost Secret again
		ca, _ := c.archived(s, certs.CAFile) // without it, there is nothing to compare
		used := fingerprints(ca)
		stale = stale || len(used) > 0 && len(without(used, has...)) == len(used)
	}
	if stale {
		return nil, fmt.Errorf("%s lacks the cluster's current CA: pass --dir with the directory that the last CA rotation used", c.adminFile(certs.CAFile))
	}
	return trusted, nil
}

// fingerprints returns those of the certificates in a PEM bundle.
func fingerprints(bundle []byte) (found []string) {
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		found = append(found, fmt.Sprintf("%x", sha256.Sum256(block.Bytes)))
	}
	return found
}

func (c *cluster) host(id string) string {
	return fmt.Sprintf("%s.%s-members.%s.svc", id, c.name, c.namespace)
}

// endpoints lists the Service and the members that always exist. Without a quorum, the Service has no ready
// members, but they still serve stale reads under their own names.
func (c *cluster) endpoints() []byte {
	text := fmt.Appendf(nil, "https://%s.%s.svc:7071\n", c.name, c.namespace)
	for _, id := range c.ids(minMembers) {
		text = fmt.Appendf(text, "https://%s:7071\n", c.host(id))
	}
	return text
}
