package backupcmd

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// A restore leaves the cluster's API tokens as they are. With --tokens, the backup's tokens are then recreated
// from their hashes through the API. Each token thus gets an audit record, and the state machine needs no
// special case. The exception is the initial admin token; see revivedToken.

// savedTokens are the API tokens of a backup.
type savedTokens struct {
	*store.SnapshotInfo
	// at is the time of the backup's state or, for a snapshot file, its modification time. The time since then
	// is deducted from the remaining TTLs of tokens without a real-time deadline.
	at time.Time
}

// latestTokens returns the tokens of a backup's latest state. An earlier state would include tokens that were
// revoked since.
func latestTokens(ctx context.Context, series backup.Series, progress func(entries uint64)) (savedTokens, error) {
	archive, err := series.For(ctx, backup.Moment{})
	if err != nil {
		return savedTokens{}, err
	}
	in, out := io.Pipe()
	type result struct {
		backup.Restored
		err error
	}
	restored := make(chan result)
	go func() {
		r, err := archive.Restore(ctx, backup.Moment{}, out, progress)
		out.CloseWithError(err)
		restored <- result{r, err}
	}()
	info, err := verifyUserSnapshot(in)
	in.Close()
	r := <-restored
	return savedTokens{info, r.At}, cmp.Or(r.err, err)
}

// remaining returns how long a token with a TTL has left, counting the time since the backup.
func (s *savedTokens) remaining(t *trivetpb.APIToken) time.Duration {
	if store.TokenHasRealDeadline(t) {
		left := store.TokenRemainingMS(t, s.Header.ClockMs, uint64(time.Now().UnixMilli()))
		return (time.Duration(left) * time.Millisecond).Truncate(time.Second)
	}
	left := time.Duration(t.DeadlineMs-min(t.DeadlineMs, s.Header.ClockMs)) * time.Millisecond
	return (left - max(time.Since(s.at), 0)).Truncate(time.Second)
}

func (s *savedTokens) expired(t *trivetpb.APIToken) bool {
	return t.DeadlineMs != 0 && s.remaining(t) <= 0
}

// tokenPlan has the tokens to add after a restore, and the ID of a token to revoke before it, if any.
type tokenPlan struct {
	add    []*trivetpb.APIToken
	revoke string
}

// plan decides how the cluster's tokens change, and prints what it adds, revokes or leaves out.
// Nothing changes if wanted (--tokens) is false, or if the backup is of this same cluster.
func (s *savedTokens) plan(ctx context.Context, w io.Writer, c *client.Client, cluster string, wanted bool) (tokenPlan, error) {
	if len(s.APITokens()) == 0 {
		if wanted {
			fmt.Fprintln(w, "trivet: the backup has no API tokens")
		}
		return tokenPlan{}, nil
	}
	current, err := c.Tokens(ctx)
	if err != nil && wanted {
		return tokenPlan{}, err
	} else if err != nil { // without --tokens, the list is needed only for a message
		fmt.Fprintf(w, "trivet: leaving out the backup's %s\n", cli.Plural(int64(len(s.APITokens())), "API token"))
		return tokenPlan{}, nil
	}
	unmatched := map[string]client.Token{}
	for _, t := range current {
		unmatched[t.ID] = t
	}
	missing := slices.DeleteFunc(s.APITokens(), func(t *trivetpb.APIToken) bool {
		_, exists := unmatched[access.FormatID(t.Id)]
		delete(unmatched, access.FormatID(t.Id))
		return exists || t.Join || s.expired(t)
	})
	count := cli.Plural(int64(len(missing)), "API token")
	// Compare revisions too: a cluster that was started from older copies of the data directories has the same ID as the
	// lost one.
	own := s.Header.Cluster == cluster && s.Header.Revision <= c.Revision()
	switch {
	case len(missing) == 0:
		if wanted {
			fmt.Fprintln(w, "trivet: no API tokens to add: the cluster has all of the backup's that are still valid")
		}
	case own:
		fmt.Fprintf(w, "trivet: leaving out %s that this cluster has revoked, or that expired, since the backup\n", count)
		return tokenPlan{}, nil
	case !wanted:
		fmt.Fprintf(w, "trivet: leaving out %s that only the backup has; after the loss of a cluster, --tokens restores them\n", count)
		return tokenPlan{}, nil
	default:
		fmt.Fprintf(w, "trivet: adding %s as of revision %d; revoke again any that you revoked after that:\n", count, s.Header.Revision)
		for _, t := range missing {
			fmt.Fprintf(w, "  %s\n", s.describe(t))
		}
	}
	revoke := ""
	if wanted && !own && len(current) > 0 {
		if revoke, err = revivedToken(ctx, w, c, current, unmatched); err != nil {
			return tokenPlan{}, err
		}
	}
	return tokenPlan{missing, revoke}, nil
}

// revivedToken returns the ID of the cluster's initial admin token if that must be revoked, or "". unmatched has the
// cluster's tokens that the backup lacks.
//
// A bootstrap with a copy of the old certificates adds that token again, even if the lost cluster had revoked it. A
// backup does not record revocations, so a token that it lacks counts as revoked, unless the caller is using it, as
// after a bootstrap with new certificates.
func revivedToken(ctx context.Context, w io.Writer, c *client.Client, current []client.Token, unmatched map[string]client.Token) (string, error) {
	initial := slices.MaxFunc(current, func(a, b client.Token) int { return cmp.Compare(a.Age, b.Age) })
	if _, lacking := unmatched[initial.ID]; !lacking || !initial.Admin || initial.Name != "admin" || initial.Certificate != "" {
		return "", nil
	}
	self, err := c.TokenSelf(ctx)
	if err != nil {
		return "", err
	}
	if self.ID == initial.ID {
		fmt.Fprintf(w, "trivet: keeping the admin token %s, which this command uses, although it is not in the backup\n", initial.ID)
		return "", nil
	}
	fmt.Fprintf(w, "trivet: revoking the initial admin token %s, because it is not in the backup\n", initial.ID)
	return initial.ID, nil
}

func (s *savedTokens) describe(t *trivetpb.APIToken) string {
	parts := access.Permissions(t)
	if t.Certificate != "" {
		parts = append(parts, fmt.Sprintf("for the certificate %q", t.Certificate))
	}
	if t.DeadlineMs != 0 {
		parts = append(parts, "expires in "+s.remaining(t).String())
	}
	return fmt.Sprintf("%s %q %s", access.FormatID(t.Id), t.Name, strings.Join(parts, ", "))
}

// add creates the tokens. If the cluster rejects one with status 400 or 412, add continues with the others and
// fails at the end. Any other error stops it at once.
func (s *savedTokens) add(ctx context.Context, w io.Writer, c *client.Client, tokens []*trivetpb.APIToken) error {
	if len(tokens) == 0 {
		return nil
	}
	p := cli.NewProgress(w, "")
	added, failure := 0, error(nil)
	for _, t := range tokens {
		if s.expired(t) { // the token expired during the restore
			continue
		}
		body, _ := json.Marshal(s.document(t)) // strings and booleans always encode
		_, err := c.DoJSON(ctx, client.JSONRequest{Method: http.MethodPost, Path: "/v1/tokens", Body: body, Idempotent: true})
		if err == nil {
			added++
			p.Show("added %d of %d API tokens", added, len(tokens))
			continue
		}
		failure = fmt.Errorf("token %s: %w", access.FormatID(t.Id), cli.InnerError{Err: err})
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != http.StatusBadRequest && e.Status != http.StatusPreconditionFailed {
			break
		}
	}
	p.End()
	if failure != nil {
		return cli.Failf(cli.ExitUnknown, "the state was restored, but only %d of %s: create the others again, or repeat the restore (%w)",
			added, cli.Plural(int64(len(tokens)), "API token"), failure)
	}
	fmt.Fprintf(w, "trivet: added %s\n", cli.Plural(int64(added), "API token"))
	return nil
}

// document returns the body of POST /v1/tokens that recreates a token.
func (s *savedTokens) document(t *trivetpb.APIToken) apijson.NewToken {
	doc := apijson.NewToken{Name: &t.Name, Admin: t.Admin, Metrics: t.Metrics, Certificate: apijson.UnlessZero(t.Certificate)}
	if t.Certificate == "" {
		doc.Hash = new(hex.EncodeToString(t.Hash))
	}
	if t.DeadlineMs != 0 {
		doc.TTL = new(apijson.Duration(max(s.remaining(t), time.Second)))
	}
	for _, r := range t.Rules {
		if !t.Admin { // earlier releases accepted rules for an admin, and ignored them
			kind, prefix := access.RuleField(r)
			rule := apijson.NewRule(kind, string(prefix), strings.ToLower(r.Right.String()))
			rule.All = len(prefix) == 0
			doc.Rules = append(doc.Rules, rule)
		}
	}
	return doc
}
