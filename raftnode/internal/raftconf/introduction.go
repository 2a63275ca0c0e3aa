package raftconf

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"trivet/internal/trivetpb"
)

// A member that was down may need a voter that joined meanwhile, and have no known peer left to ask about that
// voter. So a leader that promotes a member signs an introduction of it. The member keeps the leader's own
// chain of introductions, extended by this one, and presents it in its handshakes.
//
// A verifier ignores the introductions that are older than its committed configuration. The signer of the first
// remaining one was a member both before and after that configuration, so its key is pinned there, and the
// chain leads from it to the caller. A member whose removal the verifier knows has only older introductions,
// and is not pinned, so it can introduce neither itself nor others.

// maxChainBytes limits a chain of introductions so that it fits in a handshake. That is about 30 introductions;
// the oldest are dropped.
const maxChainBytes = 8 << 10

// Introduce signs the introduction next, and returns a new chain: the signer's own chain followed by next.
func Introduce(cluster string, chain []*trivetpb.Introduction, next *trivetpb.Introduction, signer tls.Certificate) ([]*trivetpb.Introduction, error) {
	key, ok := signer.PrivateKey.(crypto.Signer)
	if !ok {
		return nil, errors.New("the private key of the peer certificate cannot sign")
	}
	_, options := algorithmOf(key.Public())
	signature, err := crypto.SignMessage(key, rand.Reader, statement(cluster, next), options)
	if err != nil {
		return nil, fmt.Errorf("signing the introduction of member %s: %w", next.Id, err)
	}
	next.Signer, next.Signature = signer.Leaf.RawSubjectPublicKeyInfo, signature
	first, size := len(chain), next.SizeVT()
	for ; first > 0 && size+chain[first-1].SizeVT() <= maxChainBytes; first-- {
		size += chain[first-1].SizeVT()
	}
	return append(slices.Clone(chain[first:]), next), nil
}

// Introduced reports whether a chain leads from a pinned member to the one with this ID, data directory and key.
func (k Known) Introduced(cluster string, chain []*trivetpb.Introduction, id, incarnation, key string) bool {
	trusted := map[string]bool{}
	for _, s := range slices.Concat(k.Newest.Servers, k.Certain.Servers) {
		trusted[PinOf(s)] = true
	}
	for _, i := range chain {
		switch {
		case i.ConfigIndex < k.Index || !trusted[KeyOf(i.Signer)]:
		case !verifies(cluster, i):
			return false
		case i.Id == id && i.Incarnation == incarnation && i.Key == key:
			return true
		default:
			trusted[i.Key] = true
		}
	}
	return false
}

// statement returns the bytes that an introduction signs. TLS signs with the same key, but never a message with
// this prefix.
func statement(cluster string, i *trivetpb.Introduction) []byte {
	return fmt.Appendf(nil, "trivet introduction 1\n%x %x %x %x %d", cluster, i.Id, i.Incarnation, i.Key, i.ConfigIndex)
}

func verifies(cluster string, i *trivetpb.Introduction) bool {
	key, err := x509.ParsePKIXPublicKey(i.Signer)
	if err != nil {
		return false
	}
	algorithm, _ := algorithmOf(key)
	return (&x509.Certificate{PublicKey: key}).CheckSignature(algorithm, statement(cluster, i), i.Signature) == nil
}

// algorithmOf returns the signature algorithm for a public key. It supports all key types of TLS 1.3, because
// an embedding program may use any of them.
func algorithmOf(key crypto.PublicKey) (x509.SignatureAlgorithm, crypto.SignerOpts) {
	switch key.(type) {
	case ed25519.PublicKey:
		return x509.PureEd25519, crypto.Hash(0)
	case *rsa.PublicKey:
		return x509.SHA256WithRSAPSS, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: crypto.SHA256}
	}
	return x509.ECDSAWithSHA256, crypto.SHA256
}
