package client

import (
	"context"
	"net/url"

	"trivet/client/internal/secretkeys"
)

// concealKeys returns the error without its keys if the context marks them as secret. It makes a copy, because the
// calls of a batch may share an error or its causes.
func concealKeys(ctx context.Context, e *Error) *Error {
	if e == nil {
		return nil
	}
	prefix, secret := secretkeys.Prefix(ctx)
	if !secret {
		return e
	}
	concealed := *e
	concealed.op = secretkeys.Conceal(e.op, prefix)
	concealed.Detail = secretkeys.Conceal(e.Detail, prefix)
	concealed.Key = ""
	concealed.causes = nil
	for _, cause := range e.causes {
		concealed.causes = append(concealed.causes, concealCause(ctx, cause))
	}
	return &concealed
}

func concealCause(ctx context.Context, cause error) error {
	switch c := cause.(type) {
	case attemptError:
		return attemptError{concealKeys(ctx, c.e)}
	case foreignError:
		return foreignError{concealCause(ctx, c.error)}
	case *Error:
		return concealKeys(ctx, c)
	case *url.Error:
		return c.Err
	}
	return cause
}

// report passes a finished call to Config.OnCall.
func (c *Client) report(ctx context.Context, info CallInfo) {
	if prefix, secret := secretkeys.Prefix(ctx); secret {
		info.Description = secretkeys.Conceal(info.Description, prefix)
	}
	c.cfg.OnCall(ctx, info)
}
