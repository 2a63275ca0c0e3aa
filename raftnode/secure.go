package raftnode

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/certs"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// Peer authentication
//
// A member whose public key is in the configuration is pinned (raftconf/key.go), and must present that key. An
// unpinned member must present a certificate for its ID that the cluster's CA has signed. Validity periods are
// ignored in both cases, so that no clock can lock a member out.
//
// Without TLS, peers are not authenticated. So that a running cluster can be secured one member at a time, a
// member with a certificate still talks to unpinned members without TLS, unless its data directory forbids it
// (storage.TLSOnly). That is the case if the directory was created with a certificate, or once a committed
// configuration has pinned all members.
//
// Keys are checked against the same configurations as incarnations (admission.go): a caller against the latest
// and the committed one, and a called member against the one by which its responses count.
//
// A caller may claim to have joined by a configuration that this member has not seen, and this member may need
// it (admission.go). But anyone with a certificate from the CA can claim that, including a removed member. So a
// pinned member must vouch for such a caller, either with a signature that the caller presents
// (voterintroduction.go) or on request (introductions.go).

// PeerTLS holds the credentials with which members authenticate each other.
type PeerTLS struct {
	// Certificate is the member's certificate and private key. Its validity period is ignored.
	Certificate tls.Certificate
	// CA is the authority that signed all member certificates.
	CA *x509.Certificate
}

// key returns the member's pin as it appears in configurations, or "" without a certificate.
func (t *PeerTLS) key() string {
	if t == nil {
		return ""
	}
	return raftconf.KeyOf(t.Certificate.Leaf.RawSubjectPublicKeyInfo)
}

// keyBytes returns the pin in the binary form that requests use.
func (t *PeerTLS) keyBytes() []byte {
	b, _ := hex.DecodeString(t.key()) // key returns valid hex
	return b
}

// check fills in Certificate.Leaf, and verifies that the CA signed the certificate for this member ID.
func (t *PeerTLS) check(id string) error {
	if t == nil {
		return nil
	}
	if len(t.Certificate.Certificate) == 0 || t.Certificate.PrivateKey == nil || t.CA == nil {
		return errors.New("the peer TLS configuration is incomplete: it requires a certificate, its private key and the CA certificate")
	}
	if t.Certificate.Leaf == nil {
		leaf, err := x509.ParseCertificate(t.Certificate.Certificate[0])
		if err != nil {
			return fmt.Errorf("peer certificate: %w", err)
		}
		t.Certificate.Leaf = leaf
	}
	proof := peer.Proof{Signed: t.Certificate.Leaf.CheckSignatureFrom(t.CA) == nil, CertID: certs.MemberID(t.Certificate.Leaf)}
	if why := caRejection(id, proof); why != "" {
		return errors.New(why)
	}
	return nil
}

// errOtherKey describes a member whose key differs from its pin.
var errOtherKey = errors.New("presented a key that differs from its pinned key")

func otherKeyHint(id string) string {
	return fmt.Sprintf("start %s with its original --certs directory, or remove it and add it again", id)
}

// Distrusts authenticates a peer. It returns "" on success, and otherwise the reason and a remedy.
func (n peerAdmission) Distrusts(c peer.Conn) string {
	if n.cfg.PeerTLS == nil {
		return ""
	}
	k := n.trustedConfigurations()
	why := ""
	for _, conf := range [...]raft.Configuration{k.Newest, k.Certain} {
		s, listed := raftconf.ServerOf(conf, c.ID)
		if !listed {
			continue
		}
		if why = n.credentialRejection(c, raftconf.PinOf(s)); why == "" || !c.Incoming {
			return why
		}
	}
	if !c.Incoming || c.Claim <= k.Index || c.Key == "" {
		if why == "" { // the peer is in neither configuration, so only the CA can authenticate it
			why = n.credentialRejection(c, "")
		}
		return why
	}
	// The caller claims a later configuration, as a new member or as the replacement of a listed one.
	if k.Introduced(n.ClusterID(), c.Introductions, c.ID, c.Incarnation, c.Key) {
		return ""
	}
	if why := n.credentialRejection(c, ""); why != "" {
		return why
	}
	return n.checkIntroduction(k, c)
}

// credentialRejection checks a connection against a pin, or against the CA if pin is empty.
func (n peerAdmission) credentialRejection(c peer.Conn, pin string) string {
	switch {
	case c.Key == "" && n.storage.TLSOnly.Load():
		return fmt.Sprintf("member %s requires TLS, and member %s does not use it: start %s with --certs", n.cfg.ID, c.ID, c.ID)
	case c.Key == "" && pin != "":
		return fmt.Sprintf("member %s has a pinned key but does not use TLS: start it with --certs, as before", c.ID)
	case c.Key == "", c.Key == pin:
		return ""
	case pin != "":
		return fmt.Sprintf("member %s %v: %s", c.ID, errOtherKey, otherKeyHint(c.ID))
	}
	return caRejection(c.ID, c.Proof)
}

// caRejection returns why a certificate is not one that the CA issued to member id, or "" if it is.
func caRejection(id string, p peer.Proof) string {
	switch {
	case !p.Signed:
		return fmt.Sprintf("the certificate of member %s was signed by another CA: start it with a --certs directory issued by this cluster's CA", id)
	case p.CertID == "":
		return fmt.Sprintf("member %s did not present a member certificate: start it with its --certs directory", id)
	case p.CertID != id:
		return fmt.Sprintf("member %s presented the certificate of member %s: start it with the --certs directory of %s", id, p.CertID, id)
	}
	return ""
}

// pinWait limits the wait in awaitPins, which could otherwise last forever: a member that is down or has no
// certificate will not be pinned.
const pinWait = 4 * reconcilePause

// awaitPins delays a shutdown until this member's configuration pins the keys of all members. Pinning takes a
// moment after a bootstrap, a recovery or the first start with a certificate. If the member restarts with
// another CA, only the pins let it and its peers trust each other. At least half of ctx's remaining time is
// left for the leadership transfer.
func (n *Node) awaitPins(ctx context.Context) {
	if n.cfg.PeerTLS == nil || n.forming() || ctx.Err() != nil {
		return
	}
	wait := pinWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		_, _, changed := n.confs.Now()
		if raftconf.AllPinned(n.confs.Known().Newest) {
			return
		}
		if ctx.Err() != nil {
			n.log.Warn("stopping before the keys of all members are recorded: restart this member with the same CA")
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// requireTLSOncePinned makes TLS permanently mandatory once a committed configuration pins all members.
func (n *Node) requireTLSOncePinned(conf raft.Configuration) {
	if n.cfg.PeerTLS == nil || n.storage.TLSOnly.Load() || !raftconf.AllPinned(conf) {
		return
	}
	if err := n.storage.SetTLSOnly(); err != nil {
		n.log.Warn("cannot record that all members use TLS; will retry at the next start", "error", err)
	}
	n.storage.TLSOnly.Store(true)
	n.log.Info("all members use TLS: connections without it are refused from now on")
}
