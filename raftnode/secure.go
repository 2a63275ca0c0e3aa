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

// Connections between members under TLS: whose key is believed to be a member's.
//
// A member whose public key is in the configuration (it is pinned: raftconf/key.go) is believed with that
// very key. For one that is not pinned the CA answers: it must have signed a certificate with the member's
// id. Dates mean nothing in either case, so that no clock keeps a member out.
//
// Without TLS, nobody proves anything. So that a cluster can be closed member by member while it runs, a
// member with a certificate goes on without TLS with those that are not pinned, as long as its own data
// folder allows that (storage.tlsOnly): one that was made with a certificate never does, and any other does
// until a committed configuration has had the keys of all members.
//
// The configurations by which a key is judged are those by which a folder is (admission.go): for a caller,
// the newest one and the one that is committed for certain; for a member that is called, the one by which its
// answers count.
//
// A caller may say that it became a member by an entry that is not known here yet, and this member may need it
// (admission.go). But anybody can say so who has a certificate of the CA: a member that was removed has one for
// ever. So such a caller is let in only on the word of a member whose key is pinned here: signed, and carried
// by the caller (voterintroduction.go), or else given on request (introductions.go).

// PeerTLS holds the credentials with which members authenticate each other.
type PeerTLS struct {
	// Certificate is the member's certificate and private key. Its validity period is ignored.
	Certificate tls.Certificate
	// CA is the authority that signed all member certificates.
	CA *x509.Certificate
}

// key returns the member's public key as configurations have it, "" if it has no certificate.
func (t *PeerTLS) key() string {
	if t == nil {
		return ""
	}
	return raftconf.KeyOf(t.Certificate.Leaf.RawSubjectPublicKeyInfo)
}

// keyBytes is key as requests have it.
func (t *PeerTLS) keyBytes() []byte {
	b, _ := hex.DecodeString(t.key()) // it was encoded just now
	return b
}

// check fills in Certificate.Leaf, and says what is wrong with the certificate of the member with this id.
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

// errOtherKey is wrapped by why a member is not believed that has another key than it had.
var errOtherKey = errors.New("presented a key that differs from its pinned key")

func otherKeyHint(id string) string {
	return fmt.Sprintf("start %s with its original --certs directory, or remove it and add it again", id)
}

// Distrusts judges a connection by its key. It gives the reason in one sentence, with what to do.
func (n peerAdmission) Distrusts(c peer.Conn) string {
	if n.cfg.PeerTLS == nil {
		return ""
	}
	k := n.trusted()
	why := ""
	for _, conf := range [...]raft.Configuration{k.Newest, k.Certain} {
		s, listed := raftconf.ServerOf(conf, c.ID)
		if !listed {
			continue
		}
		if why = n.distrusts(c, raftconf.PinOf(s)); why == "" || !c.Incoming {
			return why
		}
	}
	if !c.Incoming || c.Claim <= k.Index || c.Key == "" {
		if why == "" { // no member: it is told so (Admit)
			why = n.distrusts(c, "")
		}
		return why
	}
	// A member by a later entry, or another one with this id.
	if k.Introduced(n.ClusterID(), c.Introductions, c.ID, c.Incarnation, c.Key) {
		return ""
	}
	if why := n.distrusts(c, ""); why != "" {
		return why
	}
	return n.introduced(k, c)
}

// distrusts is Distrusts for a member with this pin, "" for none.
func (n peerAdmission) distrusts(c peer.Conn, pin string) string {
	switch {
	case c.Key == "" && n.storage.tlsOnly.Load():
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

// caRejection says why the CA does not answer for a member, "" if it does.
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

// pinWait bounds awaitPins, since a member that is down or has no certificate is not going to be pinned.
const pinWait = 4 * reconcilePause

// awaitPins delays a stop until this member has the pins of all members, which follow a bootstrap, a recovery or the
// first start with a certificate by a moment. It may restart with another CA, and then only pins make it and its peers
// trust each other. Half of ctx's time is left for the handover.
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

// requireTLSOncePinned notes that the cluster has the keys of all members by a committed configuration: from here on this
// member talks to others under TLS only.
func (n *Node) requireTLSOncePinned(conf raft.Configuration) {
	if n.cfg.PeerTLS == nil || n.storage.tlsOnly.Load() || !raftconf.AllPinned(conf) {
		return
	}
	if err := n.storage.setTLSOnly(); err != nil {
		n.log.Warn("cannot record that all members use TLS; will retry at the next start", "error", err)
	}
	n.storage.tlsOnly.Store(true)
	n.log.Info("all members use TLS: connections without it are refused from now on")
}
