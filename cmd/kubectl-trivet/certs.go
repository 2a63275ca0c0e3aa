package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"trivet/internal/certs"
)

const pendingSecretFile = "secret.json"

func newCerts(c *cluster) *cobra.Command {
	var authority string
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create the certificates of a new cluster",
		Long: `Create a CA, an admin token and the members' certificates, before or after you
install the cluster. The certificates go into a Secret. The token and a copy of
the CA go into the new directory --dir, which the other commands read.

Existing certificates are never replaced: see rotate-ca.`,
		Example: `  kubectl trivet certs
  kubectl trivet certs --authority old-certs/ca    # to replace a lost cluster`,
		Args: takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withState(c.createCerts(cmd.Context(), authority))
		},
	}
	cmd.Flags().StringVar(&authority, "authority", "", "use the CA in this directory's ca.crt and ca.key, which clients already trust")
	return cmd
}

func (c *cluster) createCerts(ctx context.Context, authority string) error {
	if err := c.locate(ctx); err != nil {
		return err
	}
	existing, err := get[secret](ctx, c, "secret", c.certsSecret())
	if err != nil {
		return err
	}
	pending := filepath.Join(c.dir, pendingSecretFile)
	if existing != nil {
		ca, err := c.archived(existing, certs.CAFile)
		if err != nil {
			return err
		}
		if trusted, _ := c.trustedCAs(); !bytes.Contains(trusted, ca) {
			return fmt.Errorf("the Secret %s exists, and %s is not its directory: pass the right --dir, or delete the Secret if its cluster is lost", c.certsSecret(), c.dir)
		}
	} else {
		if _, err := os.Stat(pending); errors.Is(err, fs.ErrNotExist) {
			if authority == "" {
				if err := c.requireNoCA(ctx); err != nil {
					return err
				}
			}
			if err := c.createDir(authority); err != nil {
				return err
			}
		}
		text, err := os.ReadFile(pending)
		if err != nil {
			return err
		}
		if endpoints, _ := os.ReadFile(c.adminFile(certs.EndpointsFile)); !bytes.Equal(endpoints, c.endpoints()) {
			return fmt.Errorf("%s was prepared for another release or namespace: choose another --dir", c.dir)
		}
		c.state = "The certificates are in " + c.dir + ", but may not be in Kubernetes yet."
		c.step("creating the Secret %s", c.certsSecret())
		if err := c.submit(ctx, "create", json.RawMessage(text)); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(pending); err != nil {
		return err
	}
	c.say("The Secret %s has the certificates. Keep the directory %s safe, outside Kubernetes: it has the admin token and the CA key.", c.certsSecret(), c.dir)
	return nil
}

// requireNoCA returns an error if secured members serve, because they would reject certificates from a new CA.
func (c *cluster) requireNoCA(ctx context.Context) error {
	if c.set == nil {
		return nil
	}
	pods, err := c.pods(ctx)
	for _, p := range pods {
		if p.ready() && p.Spec.env("TRIVET_CERTS") != "" {
			return fmt.Errorf("the Secret %s is missing, but the running members already have a CA: keep using your directory, and create the Secret by passing --authority with the saved CA and a spare --dir, or with kubectl trivet rotate-ca", c.certsSecret())
		}
	}
	return err
}

// createDir creates the operator's directory atomically.
func (c *cluster) createDir(authority string) error {
	if entries, err := os.ReadDir(c.dir); len(entries) > 0 {
		return fmt.Errorf("%s is not empty, and may have another cluster's admin token: move it, or choose another --dir", c.dir)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--dir: %w", err)
	}
	ca, err := certs.NewAuthority(time.Now())
	if authority != "" {
		ca, err = certs.ReadAuthority(authority)
	}
	if err != nil {
		return err
	}
	s := newSecret(c.certsSecret())
	var token []byte
	if s.Data, token, err = c.issue(ca, nil); err != nil {
		return err
	}
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(c.dir)
	if err != nil {
		return err
	}
	partial := dir + ".partial-" + rand.Text()
	defer os.RemoveAll(partial)
	files := map[string][]byte{".gitignore": []byte("*\n"), pendingSecretFile: text, "admin/token": token, "admin/endpoints": c.endpoints()}
	if err := cmp.Or(writeFiles(partial, files), saveCA(partial, ca)); err != nil {
		return err
	}
	_ = os.Remove(dir) // it is empty or missing, and Rename reports any other case
	return os.Rename(partial, dir)
}
