package raftconf

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	mathrand "math/rand"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

type voter struct {
	id, key string
	cert    tls.Certificate
	chain   []*trivetpb.Introduction
}

func voterWith(t *testing.T, id string, key crypto.Signer) *voter {
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	require.NoError(t, err)
	return &voter{id: id, key: KeyOf(public), cert: tls.Certificate{PrivateKey: key, Leaf: &x509.Certificate{RawSubjectPublicKeyInfo: public}}}
}

func newVoter(t *testing.T, id string) *voter {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	return voterWith(t, id, key)
}

func (v *voter) introduces(t *testing.T, id string, index uint64) *voter {
	next := newVoter(t, id)
	chain, err := Introduce("cluster", v.chain, &trivetpb.Introduction{Id: id, Incarnation: "f", Key: next.key, ConfigIndex: index}, v.cert)
	require.NoError(t, err)
	next.chain = chain
	return next
}

func (v *voter) passes(k Known) bool { return k.Introduced("cluster", v.chain, v.id, "f", v.key) }

func knowing(index uint64, voters ...*voter) Known {
	k := Known{Index: index}
	for _, v := range voters {
		k.Certain.Servers = append(k.Certain.Servers, raft.Server{ID: raft.ServerID(v.id), Address: ServerAddress("host:1", "f", v.key)})
	}
	return k
}

func TestIntroductionChainsAdmitNewVotersButNoRemovedMember(t *testing.T) {
	rnd := mathrand.New(mathrand.NewSource(1))
	voters := []*voter{newVoter(t, "a"), newVoter(t, "b"), newVoter(t, "c")}
	past, removed := []Known{knowing(1, voters...)}, []*voter(nil)
	for index := uint64(2); index < 40; index += 2 {
		added := voters[rnd.Intn(3)].introduces(t, fmt.Sprint("n", index), index)
		for _, k := range past {
			require.True(t, added.passes(k), "%s at entry %d", added.id, k.Index)
		}
		at := rnd.Intn(3)
		removed, voters[at] = append(removed, voters[at]), added
		now := knowing(index+1, voters...)
		past = append(past, now)
		for _, r := range removed {
			require.False(t, r.passes(now))
			require.False(t, r.introduces(t, "accomplice", 1<<40).passes(now))
		}
	}
}

func TestIntroductionSignatureCoversEveryField(t *testing.T) {
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	large, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	for _, signer := range []*voter{newVoter(t, "a"), voterWith(t, "a", edwards), voterWith(t, "a", large)} {
		k := knowing(1, signer)
		for _, change := range []func(*trivetpb.Introduction){
			func(i *trivetpb.Introduction) { i.Id += "x" },
			func(i *trivetpb.Introduction) { i.Incarnation += "x" },
			func(i *trivetpb.Introduction) { i.Key = signer.key },
			func(i *trivetpb.Introduction) { i.ConfigIndex++ },
		} {
			v := signer.introduces(t, "b", 2)
			require.True(t, v.passes(k))
			require.False(t, k.Introduced("another cluster", v.chain, v.id, "f", v.key))
			require.False(t, k.Introduced("cluster", v.chain, v.id, "f", "a copier's key"))
			i := v.chain[0]
			change(i)
			require.False(t, k.Introduced("cluster", v.chain, i.Id, i.Incarnation, i.Key))
		}
	}
}

func TestALongChainKeepsItsNewestIntroductions(t *testing.T) {
	line := []*voter{newVoter(t, "first")}
	for index := range uint64(100) {
		line = append(line, line[index].introduces(t, "next", index+1))
	}
	slices.Reverse(line)
	require.Less(t, (&trivetpb.Hello{Introductions: line[0].chain}).SizeVT(), 9<<10)
	require.True(t, line[0].passes(knowing(1, line[25])))
}
