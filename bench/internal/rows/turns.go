package rows

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"trivet/bench/internal/systems"
)

// Turns starts a system, loads its keys, and measures one closed loop for each row that turns yields. So the caller decides when
// the system works, and can have others work in between. A loop that fails is a Result with an Error.
func (r *Runner) Turns(ctx context.Context, s systems.System, way string, turns iter.Seq[string]) error {
	if !slices.Contains(s.Ways(), way) {
		return fmt.Errorf("%s has the ways %v, and not %q", s.Name(), s.Ways(), way)
	}
	c, err := s.Start(ctx, systems.Env{Dir: r.Dir, Port: r.Port})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := r.load(ctx, s, c, 0, r.Plan.Keys, r.Plan.ValueBytes); err != nil {
		return err
	}
	m := measurement{Runner: r, cluster: c, system: s, way: way, keys: r.Plan.Keys, valueBytes: r.Plan.ValueBytes}
	for row := range turns {
		m.round++
		m.tell(ctx, row, func(ctx context.Context) (Result, error) { return m.loop(ctx, row) })
	}
	return ctx.Err()
}
