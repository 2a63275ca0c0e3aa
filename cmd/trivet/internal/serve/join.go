package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// Bounds of the backoff between join attempts.
const (
	minJoinBackoff = 100 * time.Millisecond
	maxJoinBackoff = 2 * time.Second
)

const (
	// joinTimeout limits one round of attempts, and is divided among the endpoints.
	joinTimeout = 5 * time.Second
	// joinSilence is how long an attempt may take before the missing response is logged.
	joinSilence = time.Second
)

// joinThrough returns a function that adds a member to the cluster through the API of any of the members.
//
// It always adds the member as a replica, because a new member does not have the log yet, and adding a replica
// does not wait for it to catch up. The member asks to become a voter itself once it has caught up.
//
// With replaces, the member takes the place of a dead one with its ID.
func joinThrough(ctx context.Context, urls []string, access joinAccess, replaces bool, report func(why string)) (func(raftnode.JoinRequest) (raftnode.Joined, error), error) {
	endpoints, err := access.endpoints(urls)
	if err != nil {
		return nil, err
	}
	return func(r raftnode.JoinRequest) (raftnode.Joined, error) {
		body, err := json.Marshal(apijson.NewMember{ID: &r.ID, Peer: &r.Peer, Role: new("replica"), Incarnation: r.Incarnation})
		if err != nil {
			return raftnode.Joined{}, err
		}
		ask := client.JSONRequest{Method: http.MethodPost, Path: "/v1/cluster/members", Body: body, Idempotent: true}
		response, err := sendToAny(ctx, endpoints, access, ask, report)
		if refused := (*joinRefused)(nil); replaces && errors.As(err, &refused) && refused.code == trivetpb.Code_MEMBER_CONFLICT.Info().Name {
			if err = removeDead(ctx, endpoints, access, r.ID, refused, report); err == nil {
				response, err = sendToAny(ctx, endpoints, access, ask, report)
			}
		}
		if err != nil {
			return raftnode.Joined{}, err
		}
		return joinedOf(response)
	}, nil
}

// sendToAny sends r to each endpoint in turn until one succeeds, with jittered exponential backoff between
// rounds, and passes new failure reasons to report. It retries until ctx is done, a member rejects the request,
// or a connection error is permanent.
func sendToAny(ctx context.Context, endpoints []string, access joinAccess, r client.JSONRequest, report func(why string)) ([]byte, error) {
	var err error
	if access.certificate, err = access.certificateFiles.Read(); err != nil {
		return nil, err
	}
	waits := joinReasons{report: report, of: make([]string, len(endpoints))}
	for pause := minJoinBackoff; ; pause = min(2*pause, maxJoinBackoff) {
		var final *client.Error
		for i, endpoint := range endpoints {
			silent := time.AfterFunc(joinSilence, func() {
				waits.set(i, endpoint+": unavailable: "+connect.ErrNoResponse.Error())
				waits.reportIfChanged()
			})
			response, err := access.ask(ctx, endpoint, r, joinTimeout/time.Duration(len(endpoints)))
			silent.Stop()
			switch {
			case err == nil:
				return response, nil
			case ctx.Err() != nil:
				return nil, ctx.Err()
			case !err.Retryable && err.Status != 0, err.Code == httpsRequired:
				return nil, access.refusal(err)
			case !err.Retryable: // another endpoint may still succeed
				final = err
			}
			waits.set(i, fmt.Sprintf("%s: %s: %s", endpoint, err.Code, err.Detail))
		}
		if final != nil {
			return nil, access.refusal(final)
		}
		waits.reportIfChanged()
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Error codes returned by secured members.
var (
	httpsRequired   = trivetpb.Code_HTTPS_REQUIRED.Info().Name
	unauthenticated = trivetpb.Code_UNAUTHENTICATED.Info().Name
)

// refusal converts a permanent join failure into an error for the user.
func (a joinAccess) refusal(err *client.Error) error {
	if a.token == "" && (err.Code == httpsRequired || err.Code == unauthenticated || err.Status == 0) {
		return fmt.Errorf("--join: %s requires a join token: create one with trivet token join, or with trivet cluster replace if this member has lost its data, and pass --join-token-file and --certs", err.Node)
	}
	if err.Status == 0 {
		return fmt.Errorf("--join: %s: %s", err.Node, err.Detail)
	}
	return &joinRefused{err.Code, err.Detail}
}

// joinRefused means that the cluster rejected the join request.
type joinRefused struct{ code, detail string }

func (e *joinRefused) Error() string { return "--join: " + e.code + ": " + e.detail }

// A member is replaced only after the cluster reports it unhealthy for deadTime, polled every
// deadPause. This is long enough for a restart.
const (
	deadTime  = 10 * time.Second
	deadPause = 500 * time.Millisecond
)

// removeDead removes the dead member that this process replaces. It returns the error refused if that member is
// healthy or does not exist. If it does not exist, the conflict was not caused by the ID.
func removeDead(ctx context.Context, endpoints []string, access joinAccess, id string, refused *joinRefused, report func(why string)) error {
	report("checking whether member " + id + " is healthy")
	for since := time.Now(); time.Since(since) < deadTime; {
		response, err := sendToAny(ctx, endpoints, access, client.JSONRequest{Method: http.MethodGet, Path: "/v1/cluster", Idempotent: true}, report)
		if err != nil {
			return err
		}
		var cluster apijson.Cluster
		if err := json.Unmarshal(response, &cluster); err != nil {
			return errors.New("--join: bad_response: not a Trivet response")
		}
		dead := false
		for _, m := range cluster.Members {
			dead = dead || m.ID == id && !m.Healthy
		}
		if !dead {
			return refused
		}
		select {
		case <-time.After(deadPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	report("the data directory of member " + id + " is lost; removing and re-adding the member")
	_, err := sendToAny(ctx, endpoints, access, client.JSONRequest{Method: http.MethodDelete, Path: "/v1/cluster/members/" + id, Idempotent: true}, report)
	if err != nil {
		return fmt.Errorf("member %s has an empty data directory: an admin must run trivet cluster replace %s, which prints a join token: %w", id, id, err)
	}
	return nil
}

// joinReasons records the latest join failure for each endpoint.
type joinReasons struct {
	report func(why string)

	mu   sync.Mutex
	of   []string
	last string // the text last reported
}

func (j *joinReasons) set(endpoint int, why string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.of[endpoint] = why
}

func (j *joinReasons) reportIfChanged() {
	j.mu.Lock()
	defer j.mu.Unlock()
	known := slices.DeleteFunc(slices.Clone(j.of), func(why string) bool { return why == "" })
	if why := strings.Join(known, "; "); why != j.last {
		j.last = why
		j.report(why)
	}
}

func joinedOf(response []byte) (raftnode.Joined, error) {
	var a apijson.MemberAdded
	if err := json.Unmarshal(response, &a); err != nil || a.Cluster == "" {
		return raftnode.Joined{}, errors.New("--join: bad_response: not a Trivet response")
	}
	joined := raftnode.Joined{Cluster: a.Cluster, Index: a.Index, RecoveredFrom: a.RecoveredFrom, Keys: a.Keys}
	for _, m := range a.Members {
		joined.Members = append(joined.Members, raftnode.Peer{ID: m.ID, Addr: m.Peer})
	}
	return joined, nil
}
