package backup

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"
)

func TestNoPlaintextIsWrittenBesideAnEncryptedArchive(t *testing.T) {
	for name, c := range map[string]struct {
		plain, encrypted []string // the clusters in the target
	}{
		"empty target":           {},
		"unencrypted target":     {plain: []string{"own", "other"}},
		"own archive":            {encrypted: []string{"own"}},
		"switched to encryption": {plain: []string{"own"}, encrypted: []string{"own"}},
		"rebuilt cluster":        {encrypted: []string{"other"}},
		"shared target":          {plain: []string{"own"}, encrypted: []string{"other"}},
	} {
		for _, mode := range []string{"run", "once"} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					key := newAgeKey(t)
					w := newWork(t)
					encrypting := w.cfg
					encrypting.Keys.Recipients = []age.Recipient{key.Recipient()}
					backUp := func(cfg Config, id string) error {
						w.c.id = id
						w.write(1)
						ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
						defer cancel()
						if mode == "run" {
							return New(cfg).Run(ctx)
						}
						_, _, err := New(cfg).Once(ctx, id, nil)
						return err
					}
					for _, id := range c.plain {
						require.NoError(t, backUp(w.cfg, id))
					}
					for _, id := range c.encrypted {
						require.NoError(t, backUp(encrypting, id))
					}
					before := w.to.of("")
					if err := backUp(w.cfg, "own"); len(c.encrypted) == 0 {
						require.NoError(t, err)
					} else {
						require.ErrorIs(t, err, errNoRecipient)
						require.Equal(t, before, w.to.of(""), "nothing was written")
					}
					require.NoError(t, backUp(encrypting, "own"))
				})
			})
		}
	}
}
