package admincmd

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/doctor"
	"trivet/internal/trivetpb"
)

// explainNoStatus says why none of the endpoints returned its status.
func explainNoStatus(nodes []nodeRow) []doctor.Finding {
	cluster := doctor.Finding{What: "cluster", Level: doctor.Warning, Found: "no member responded", Remedy: "if a cluster is running, specify its members: --endpoints URL,…"}
	var each []doctor.Finding
	for _, n := range nodes {
		f, responded := explainConnection(n)
		if each = append(each, f); responded {
			cluster.Found, cluster.Remedy = "no member returned its status", ""
		}
	}
	return append([]doctor.Finding{cluster}, each...)
}

// explainConnection says why an endpoint returned no status, and whether something responded there.
func explainConnection(n nodeRow) (f doctor.Finding, responded bool) {
	f = doctor.Finding{What: "connection to " + n.name(), Level: doctor.Problem, Found: strings.Join(n.Reasons, "; ")}
	_, unusable := errors.AsType[*connect.Unusable](n.err)
	refusal, refused := errors.AsType[*connect.Problem](n.err)
	switch {
	case refused && refusal.Code == trivetpb.Code_UNAUTHENTICATED.Info().Name:
		f.Remedy = "pass a valid token with --certs or --token-file; if no admin token is left, run trivet token reset on a member's machine"
	case n.Health == healthNotReady:
		f.Remedy = "start a quorum of voters, and check the member's log"
	case !unusable && !refused: // nothing responded; the other errors (unusable, refused) already state their remedy
		f.Level = doctor.Warning
		return f, false
	}
	return f, true
}

// certificateNotice returns how long before its expiry a certificate is reported: two weeks, as in the alert
// TrivetCertificateEnds, or a sixth of its lifetime if that is less. Certificates are usually renewed when a
// third of their lifetime remains.
func certificateNotice(cert *x509.Certificate) time.Duration {
	return min(14*24*time.Hour, cert.NotAfter.Sub(cert.NotBefore)/6)
}

// examineConnections reports the members that responded but returned no status, for example because they reject
// this client's credentials or are not trusted. It skips those that are merely not ready. It also reports the
// certificates that expire soon.
func examineConnections(ctx context.Context, c *connect.RawClient, nodes []nodeRow, timeout time.Duration) (findings []doctor.Finding) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	presented := make([]*x509.Certificate, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		if n.Status != nil {
			all.Go(func() { presented[i] = c.Certificate(ctx, n.Endpoint) })
		} else if f, responded := explainConnection(n); responded && n.Health != healthNotReady { // readiness has its own finding
			findings = append(findings, f)
		}
	}
	all.Wait()
	for i, cert := range presented {
		if cert != nil && time.Until(cert.NotAfter) < certificateNotice(cert) {
			findings = append(findings, doctor.Finding{
				What: "certificate of " + nodes[i].name(), Level: doctor.Warning,
				Found:  fmt.Sprintf("expires in %v (at least %v)", time.Until(cert.NotAfter).Round(time.Minute), certificateNotice(cert).Round(time.Minute)),
				Remedy: "renew its --tls-cert, if it has one; otherwise read its log: automatic renewal needs a running voter that has ca.key",
			})
		}
	}
	if len(findings) == 0 && slices.ContainsFunc(presented, func(cert *x509.Certificate) bool { return cert != nil }) {
		return []doctor.Finding{{What: "certificates", Level: doctor.OK, Found: "none is about to expire"}}
	}
	return findings
}
