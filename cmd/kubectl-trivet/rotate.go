package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"trivet/internal/certs"
)

const (
	rotateCommand = "rotate-ca --clients-ready"
	nextCAFile    = "next-ca.pem"
	// caAnnotation, in the pod template, restarts the members once for each new CA.
	caAnnotation = "trivet/ca"
)

func newRotateCA(c *cluster) *cobra.Command {
	var clientsReady bool
	cmd := &cobra.Command{
		Use:   "rotate-ca",
		Short: "Replace the cluster's CA",
		Long: `Replace the CA in two runs, while the cluster stays available.

The first creates a CA, and adds it to admin/ca.crt in --dir and to the Secrets
from kubectl trivet token. It then stops, even with --yes: give that file to all
other clients, and restart every client.

The second, with --clients-ready, switches the members to the new CA, restarts
them one by one, and removes the old CA from that file and those Secrets.`,
		Args: takes(0, 0),
		RunE: c.changing(func(ctx context.Context, _ []string) error {
			switch {
			case !c.secured():
				return errUnsecured
			case clientsReady:
				return c.switchCA(ctx)
			}
			return c.prepareCA(ctx)
		}),
	}
	cmd.Flags().BoolVar(&clientsReady, "clients-ready", false, "every client trusts the new CA, so switch the members to it")
	return cmd
}

// nextCA returns the new CA, and the text of its certificate and key.
func (c *cluster) nextCA() (*certs.Authority, []byte, error) {
	path := filepath.Join(c.dir, nextCAFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	ca, err := certs.ParseAuthority(path, text)
	return ca, text, err
}

func (c *cluster) createNextCA() (*certs.Authority, error) {
	ca, err := certs.NewAuthority(time.Now())
	if err != nil {
		return nil, err
	}
	key, err := encodeKey(ca)
	if err != nil {
		return nil, err
	}
	return ca, writeFiles(c.dir, map[string][]byte{nextCAFile: append(encodeCerts(ca.Cert), key...)})
}

func (c *cluster) prepareCA(ctx context.Context) error {
	if err := c.requireIdle(); err != nil {
		return err
	}
	if _, err := c.survey(ctx, c.ids(c.set.Spec.Replicas)); err != nil { // this proves that --dir belongs to the cluster
		return err
	}
	trusted, err := c.currentCAs(ctx)
	if err != nil {
		return err
	}
	if err := c.confirm(ctx, "A new CA will be added to %s and to the clients' Secrets. Nothing will be deleted yet.", c.adminFile(certs.CAFile)); err != nil {
		return err
	}
	c.state = "The members still use the old CA, and all clients still trust it."
	c.givingUp = safeToGiveUp + ", and needs no further step."
	ca, _, err := c.nextCA()
	if errors.Is(err, fs.ErrNotExist) {
		ca, err = c.createNextCA()
	}
	if err != nil {
		return err
	}
	add := func(bundle []byte) []byte {
		if cert := encodeCerts(ca.Cert); !bytes.Contains(bundle, cert) {
			return fmt.Appendf(nil, "%s\n%s", bytes.TrimSpace(bundle), cert)
		}
		return bundle
	}
	if err := c.updateClients(ctx, add); err != nil {
		return err
	}
	if err := writeFiles(c.dir, map[string][]byte{"admin/ca.crt": add(trusted)}); err != nil { // last, because switchCA checks it
		return err
	}
	c.say(`The rotation is NOT finished: the members still use the old CA. Next:
  1. Give %s to every client whose Secret is not listed above.
  2. Restart every client, because clients read ca.crt only at startup.
  3. Run this command again with --clients-ready.`, c.adminFile(certs.CAFile))
	return nil
}

// updateClients changes ca.crt in the clients' Secrets, and restarts the backup.
func (c *cluster) updateClients(ctx context.Context, change func(bundle []byte) []byte) error {
	secrets, err := list[*secret](ctx, c, "secret", clientLabel+"="+c.name)
	if err != nil {
		return err
	}
	if backup, err := get[secret](ctx, c, "secret", c.backupName()); err != nil {
		return err
	} else if backup != nil && backup.Metadata.Labels[clientLabel] != c.name { // it was created by hand
		secrets = append(secrets, backup)
	}
	for _, s := range secrets {
		if bundle := s.Data[certs.CAFile]; bundle != nil {
			c.step("updating ca.crt in the Secret %s", s.Metadata.Name)
			s.Data[certs.CAFile] = change(bundle)
			if err := c.save(ctx, s); err != nil {
				return err
			}
		}
	}
	return c.restartBackup(ctx)
}

func (c *cluster) switchCA(ctx context.Context) error {
	ca, text, err := c.nextCA()
	trusted, _ := c.trustedCAs()
	if errors.Is(err, fs.ErrNotExist) || err == nil && !bytes.Contains(trusted, encodeCerts(ca.Cert)) {
		return fmt.Errorf("no rotation is prepared in %s: to begin one, run kubectl trivet rotate-ca without --clients-ready", c.dir)
	} else if err != nil {
		return err
	}
	if _, err := c.currentCAs(ctx); err != nil {
		return err
	}
	op := operation{Command: rotateCommand, CA: fmt.Sprintf("%x", ca.Fingerprint())}
	if begun, _ := c.unfinished(); begun != op {
		if err := c.requireIdle(); err != nil {
			return fmt.Errorf("%w, with the --dir that began it", err)
		}
		if _, err := c.awaitServing(ctx, settleTime, c.ids(c.set.Spec.Replicas)); err != nil {
			return fmt.Errorf("all members must be ready: %w", err)
		}
	}
	if err := c.confirm(ctx, "The members will switch to the new CA and restart, and the old CA will be DELETED. Clients that trust only the old one will fail."); err != nil {
		return err
	}
	c.state, c.givingUp = "Members may use either CA, so clients must keep trusting both.", c.givingUpSwitch()
	if c.set.Spec.Template.Metadata.Annotations[caAnnotation] != op.CA {
		if err := c.switchMembers(ctx, &op, ca, text); err != nil {
			return err
		}
	}
	c.step("waiting until every member has restarted")
	if err := c.awaitRollout(ctx, op.CA); err != nil {
		return err
	}
	c.state = "All members use the new CA, but clients may still trust the old one."
	if err := c.updateClients(ctx, func([]byte) []byte { return encodeCerts(ca.Cert) }); err != nil {
		return err
	}
	if err := saveCA(c.dir, ca); err != nil {
		return err
	}
	if err := c.record(ctx, nil, fields{}); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(c.dir, nextCAFile)); err != nil {
		return err
	}
	c.say(`All members use the new CA. Next:
  1. Replace your saved copies of the directory %s.
  2. Give %s to the other clients again, and restart every client. Until then, they also trust the old CA.`, c.dir, c.adminFile(certs.CAFile))
	return nil
}

// switchMembers puts the new CA on every volume and into the Secret for new volumes, and starts a rollout.
func (c *cluster) switchMembers(ctx context.Context, op *operation, ca *certs.Authority, text []byte) error {
	s, err := get[secret](ctx, c, "secret", c.certsSecret())
	if err != nil {
		return err
	}
	if s == nil {
		s = newSecret(c.certsSecret())
	}
	firstToken, _ := c.archived(s, firstTokenFile) // it matters only if all volumes are lost
	if s.Data, _, err = c.issue(ca, firstToken); err != nil {
		return err
	}
	if err := c.record(ctx, op, fields{}); err != nil {
		return err
	}
	for _, id := range c.ids(c.set.Spec.Replicas) {
		c.step("switching %s to the new CA", id)
		if _, err := c.kubectl(ctx, text, inPod(id, "cert", "renew", c.set.env("TRIVET_CERTS"), "--authority=-")...); err != nil {
			return err
		}
	}
	c.step("replacing the Secret %s", s.Metadata.Name)
	if err := c.save(ctx, s); err != nil {
		return err
	}
	c.step("restarting the members one by one")
	return c.record(ctx, op, fields{"template": fields{"metadata": fields{"annotations": fields{caAnnotation: op.CA}}}})
}

// awaitRollout waits until every member has restarted with the CA that has this fingerprint, and is ready.
func (c *cluster) awaitRollout(ctx context.Context, fingerprint string) error {
	return c.await(ctx, c.timeout, func() (reason string, err error) {
		pods, err := c.pods(ctx)
		for _, id := range c.ids(c.set.Spec.Replicas) {
			if p, exists := pods[id]; exists && !p.ready() {
				return "not ready: " + p.describe(), nil
			} else if p.Metadata.Annotations[caAnnotation] != fingerprint {
				reason = id + " has not restarted"
			}
		}
		return reason, err
	})
}
