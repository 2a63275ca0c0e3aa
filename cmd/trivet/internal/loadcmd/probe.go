package loadcmd

import (
	"cmp"
	"context"
	"errors"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
)

// This file has the requests that find out, without writing, whether the cluster would accept a load.

// checkConnection fails unless the cluster is available and accepts the credentials. A denied permission is not
// a failure, because the keys to load are not known yet.
func (l *fileLoad) checkConnection(ctx context.Context) error {
	prefix := l.prefix
	if l.isTable() {
		prefix = cmp.Or(prefix, l.format.Key.Prefix())
	}
	_, err := l.c.Get(ctx, cmp.Or(prefix, "/"))
	if err == nil || errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrPermissionDenied) {
		return nil
	}
	return cli.PartlyDone{Err: err, Done: "nothing was loaded"}
}

// neverRevision is the highest revision that the API accepts. No key has it, so a precondition on it always
// fails.
const neverRevision = 1<<53 - 1

// checkWritable checks that the cluster accepts writes to a key, with a precondition that no key meets.
func (l *fileLoad) checkWritable(ctx context.Context, key []byte) error {
	_, err := l.c.Put(ctx, string(key), nil, client.IfRevision(neverRevision))
	switch {
	case err == nil, errors.Is(err, client.ErrConflict), rejectsRow(err):
		return nil
	case errors.Is(err, client.ErrUnknown): // the precondition always fails, so nothing was written even if the outcome is unknown
		err = &cli.ExitError{Status: cli.ExitUnserved, Err: err}
	}
	return cli.PartlyDone{Err: err, Done: "nothing was loaded"}
}
