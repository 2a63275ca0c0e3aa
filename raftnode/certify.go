package raftnode

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
)

// errNotCertified is wrapped by the error of Certify if no member signed the request.
var errNotCertified = errors.New("no member signed the certificate request")

// Certify obtains a certificate for this member's API from a DER-encoded PKCS #10 request. It tries each other
// member until one signs (see Config.Sign), voters first, because replicas lack the CA key. The error includes
// each member's response.
func (n *Node) Certify(ctx context.Context, request []byte) ([]byte, error) {
	reasons := []error{errNotCertified}
	var voters, replicas []string
	for _, s := range n.configuration().Servers {
		switch {
		case string(s.ID) == n.cfg.ID:
		case s.Suffrage == raft.Voter:
			voters = append(voters, string(s.ID))
		default:
			replicas = append(replicas, string(s.ID))
		}
	}
	for _, id := range append(voters, replicas...) {
		certificate, err := n.certifyAt(ctx, id, request)
		if err == nil {
			return certificate, nil
		}
		reasons = append(reasons, err)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, errors.Join(reasons...)
}

// certifyAt asks one member to sign, within the RPC timeout.
func (n *Node) certifyAt(ctx context.Context, id string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.RPC)
	defer cancel()
	reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{
		Request: &trivetpb.PeerRequest_Certify{Certify: &trivetpb.CertifyRequest{Request: request}},
	})
	r := reply.GetCertify()
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, fmt.Errorf("member %s runs a version that cannot sign certificates", id)
	case len(r.Certificate) == 0:
		return nil, fmt.Errorf("member %s: %s", id, r.Refused)
	}
	return r.Certificate, nil
}

// serveCertify signs another member's certificate request. It requires TLS, because otherwise anyone could
// obtain a certificate in that member's name.
func (n *Node) serveCertify(from peer.Caller, r *trivetpb.CertifyRequest) *trivetpb.CertifyReply {
	switch {
	case n.cfg.Sign == nil:
		return &trivetpb.CertifyReply{Refused: "this member does not have the CA's key"}
	case from.Key == "":
		return &trivetpb.CertifyReply{Refused: fmt.Sprintf("only members that use TLS can request certificates: start %s with --certs", from.ID)}
	}
	certificate, err := n.cfg.Sign(from.ID, r.Request)
	if err != nil {
		n.log.Warn("a certificate request was refused", "from", from.ID, "error", err)
		return &trivetpb.CertifyReply{Refused: err.Error()}
	}
	n.log.Info("signed a certificate for a member's API", "member", from.ID)
	return &trivetpb.CertifyReply{Certificate: certificate}
}
