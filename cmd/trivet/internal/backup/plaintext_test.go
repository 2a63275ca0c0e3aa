package backup

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"trivet/store"
)

func TestUnencryptedBackupIsRefusedOnlyForADescendantOfAnEncryptedOne(t *testing.T) {
	const refused, warned, quiet = "refused", "warned", "quiet"
	for name, c := range map[string]struct {
		encrypted map[string]bool // the clusters in the target
		ancestors []string
		want      string
	}{
		"child":                     {map[string]bool{"a": true}, []string{"a"}, refused},
		"grandchild":                {map[string]bool{"a": true, "other": false}, []string{"a", "b"}, refused},
		"parent turned it on":       {map[string]bool{"a": false, "b": true}, []string{"a", "b"}, refused},
		"parent turned it off":      {map[string]bool{"a": true, "b": false}, []string{"a", "b"}, warned},
		"already has its own":       {map[string]bool{"a": true, "new": false}, []string{"a"}, warned},
		"unrelated":                 {map[string]bool{"a-b": true}, []string{"a"}, warned},
		"unknown":                   {map[string]bool{"a": true}, nil, warned},
		"child of an unencrypted":   {map[string]bool{"a": false}, []string{"a"}, quiet},
		"child with another target": {nil, []string{"a"}, quiet},
	} {
		for _, mode := range []string{"run", "once"} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					key, err := age.GenerateX25519Identity()
					require.NoError(t, err)
					w := newWork(t)
					w.cfg.Replay = false // the fake's lineage is not in its log
					for _, encrypts := range []bool{false, true} {
						for id, encrypted := range c.encrypted {
							if cfg := w.cfg; encrypted == encrypts {
								if w.c.id = id; encrypts {
									cfg.Keys.Recipients = []age.Recipient{key.Recipient()}
								}
								_, _, err := New(cfg).Once(t.Context(), id, nil)
								require.NoError(t, err)
							}
						}
					}
					w.c.id = "new"
					w.c.state.Detach(store.Lineage{Cluster: "new", Ancestors: c.ancestors})
					w.c.apply(t, put("secret", "confidential"))
					backUp := func() error {
						ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
						defer cancel()
						if mode == "run" {
							return New(w.cfg).Run(ctx)
						}
						_, _, err := New(w.cfg).Once(ctx, "new", nil)
						return err
					}
					if err := backUp(); c.want != refused {
						require.NoError(t, err)
						if c.want == warned {
							require.Contains(t, w.log.String(), "is not encrypted")
						} else {
							require.NotContains(t, w.log.String(), "is not encrypted")
						}
					} else {
						require.ErrorIs(t, err, errNoRecipient)
						dirs, err := w.to.Dirs(t.Context())
						require.NoError(t, err)
						require.Len(t, dirs, len(c.encrypted), "nothing was written")
						w.cfg.Keys.Recipients = []age.Recipient{key.Recipient()}
						require.NoError(t, backUp())
					}
				})
			})
		}
	}
}
