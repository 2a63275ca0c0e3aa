package httpapi

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/certs"
	"trivet/internal/trivetpb"
)

// dirAuthority implements Authority with a member's certificate directory.
type dirAuthority struct{ *certs.MemberDir }

func (a dirAuthority) Certificate() []byte { return a.CA.Cert.Raw }

func (a dirAuthority) Admit(r AdmitRequest) (Admission, error) {
	if a.CA.Key == nil {
		return Admission{}, ErrNoAuthority
	}
	member, api, err := a.MemberDir.Admit(r.ID, r.Member, r.API, time.Now())
	return Admission{Member: member, API: api}, err
}

func newAuthority(t testing.TB) dirAuthority {
	t.Helper()
	dir := t.TempDir() + "/certs"
	require.NoError(t, certs.Init(dir, []certs.Host{{ID: "n1", Names: []string{"127.0.0.1"}}}, time.Now()))
	member, err := certs.Open(dir+"/n1", "n1")
	require.NoError(t, err)
	return dirAuthority{member}
}

// joinDocument is what a new member sends.
func joinDocument(t testing.TB, id string) string {
	t.Helper()
	member, _, err := certs.Request(id, nil)
	require.NoError(t, err)
	api, _, err := certs.Request(id, []string{"10.0.0.4", "n4.example"})
	require.NoError(t, err)
	body, err := json.Marshal(map[string]any{"id": id, "member": member, "api": api})
	require.NoError(t, err)
	return string(body)
}

// A join token issues certificates for one new member and admits it, and works for no other.
func TestAJoinTokenAdmitsExactlyOneNewMember(t *testing.T) {
	node := newSoloNode()
	_, hash := access.Secret([32]byte{5})
	text, _ := access.Secret([32]byte{5})
	results, err := node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{
		Token: &trivetpb.APIToken{Name: "join", Hash: hash[:], Join: true}, TtlMs: 60_000}}}}, nil)
	require.NoError(t, err)
	require.Nil(t, results[0].Problem)
	as := "Authorization: Bearer " + text
	authority := newAuthority(t)
	d := openDoor(t, node, Config{RequireToken: true, Authority: authority})

	r := d.do("POST", "/v1/join", joinDocument(t, "n2"), as)
	require.Equal(t, 409, r.status, "n2 is a member: %s", r.body)
	for range 2 { // the first response may have been lost
		r = d.do("POST", "/v1/join", joinDocument(t, "n4"), as)
		require.Equal(t, 200, r.status, r.body)
	}
	var got map[string]string
	r.decode(t, &got)
	der, err := base64.StdEncoding.DecodeString(got["member"])
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	require.NoError(t, cert.CheckSignatureFrom(authority.CA.Cert))
	require.Equal(t, "n4", certs.MemberID(cert))
	der, err = base64.StdEncoding.DecodeString(got["api"])
	require.NoError(t, err)
	cert, err = x509.ParseCertificate(der)
	require.NoError(t, err)
	require.Empty(t, certs.MemberID(cert), "a certificate for callers passes for a member's")
	require.Equal(t, []string{"n4.example", "10.0.0.4"}, certs.Names(cert))

	require.Equal(t, 201, d.do("POST", "/v1/cluster/members", `{"id":"n4","peer":"10.0.0.4:7171"}`, as).status)
	for _, path := range []string{"/v1/join", "/v1/cluster/members"} {
		body := `{"id":"n5","peer":"10.0.0.5:7171"}`
		if path == "/v1/join" {
			body = joinDocument(t, "n5")
		}
		r := d.do("POST", path, body, as)
		require.Equal(t, 401, r.status)
		require.Contains(t, r.body, "was used by another member: create another with trivet token join")
	}
	require.Equal(t, 403, d.do("DELETE", "/v1/cluster/members/n2", "", as).status)
	require.Equal(t, 400, d.do("POST", "/v1/join", `{"id":"n4","member":"AAAA","api":"AAAA"}`, as).status)

	authority.CA.Key = nil
	r = d.do("POST", "/v1/join", joinDocument(t, "n4"), as)
	require.Equal(t, 421, r.status)
	require.Contains(t, r.body, "join through a voter")
	open := openDoor(t, node, Config{})
	require.Equal(t, 404, open.do("POST", "/v1/join", joinDocument(t, "n4")).status)
}

// A removed member does not come back with the token that it joined with.
func TestAJoinTokenIsRevokedWhenItsMemberIsRemoved(t *testing.T) {
	node := newSoloNode()
	admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	text, hash := access.Secret([32]byte{5})
	results, err := node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{
		Token: &trivetpb.APIToken{Name: "join", Hash: hash[:], Join: true}, TtlMs: 60_000}}}}, nil)
	require.NoError(t, err)
	require.Nil(t, results[0].Problem)
	as := "Authorization: Bearer " + text
	d := openDoor(t, node, Config{RequireToken: true, Authority: newAuthority(t)})
	require.Equal(t, 200, d.do("POST", "/v1/join", joinDocument(t, "n4"), as).status)
	require.Equal(t, 201, d.do("POST", "/v1/cluster/members", `{"id":"n4","peer":"10.0.0.4:7171"}`, as).status)

	require.Equal(t, 200, d.do("DELETE", "/v1/cluster/members/n5", "", admin).status)
	require.Equal(t, 200, d.do("POST", "/v1/join", joinDocument(t, "n4"), as).status, "another member was removed")
	require.Equal(t, 200, d.do("DELETE", "/v1/cluster/members/n4", "", admin).status)
	require.Equal(t, 401, d.do("POST", "/v1/join", joinDocument(t, "n4"), as).status)
	require.Equal(t, 401, d.do("POST", "/v1/cluster/members", `{"id":"n4","peer":"10.0.0.4:7171"}`, as).status)
}
