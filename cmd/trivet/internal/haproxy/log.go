package haproxy

import "path/filepath"

// logged is what has been logged about a pool, so that it is not repeated.
type logged struct {
	instances          map[string]server // each instance's slot, by instance ID
	down               map[string]string
	waiting            int
	weightless, cutOff bool
	process            process // the last HAProxy process whose configuration was checked for problems
	failure            string
}

// logFailure logs a new error, or the recovery from the last one.
func (f *Follower) logFailure(last *string, err error, attrs ...any) {
	switch {
	case err == nil && *last != "":
		*last = ""
		f.Log.Info("HAProxy is in sync again", attrs...)
	case err != nil && err.Error() != *last:
		*last = err.Error()
		f.Log.Error("cannot update HAProxy; retrying", append(attrs, "err", err)...)
	}
}

// logConfiguration warns of problems in a process's configuration.
func (f *Follower) logConfiguration(p *followed, maps []string) {
	if p.logged.process == f.processes.current.process {
		return
	}
	p.logged.process = f.processes.current.process
	for _, path := range maps {
		// This is only a warning, because an unrelated map of the user's may have the same name.
		if p.owners == nil && filepath.Base(path) == p.Pool+".map" {
			f.Log.Warn("HAProxy uses a map that is not being updated, so keys go to former owners: set --map-dir to its directory",
				"pool", p.Pool, "map", path)
		}
	}
}

// logPlan logs instance changes and slot shortages.
func (f *Follower) logPlan(p *followed, to plan) {
	now := make(map[string]server, len(to.place))
	for id, i := range to.place {
		s := to.slots[i]
		s.health = up // logDown reports changes of health
		if now[id] = s; p.logged.instances[id] != s {
			f.Log.Info("instance", "pool", p.Pool, "id", id, "address", s.address, "server", p.Name+"/"+s.name, "state", s.mode, "weight", s.weight)
		}
	}
	for id, was := range p.logged.instances {
		if _, there := now[id]; !there {
			f.Log.Info("instance", "pool", p.Pool, "id", id, "address", was.address, "server", p.Name+"/"+was.name, "state", "gone")
		}
	}
	if to.waiting != p.logged.waiting && to.waiting > 0 {
		f.Log.Error("too few slots for all instances: increase the count in server-template and reload HAProxy",
			"pool", p.Pool, "backend", p.Name, "slots", len(to.slots), "without", to.waiting, "needed", len(to.slots)+to.waiting)
	}
	if to.cutOff() && !p.logged.cutOff {
		f.Log.Warn("most instances vanished without a drain: they receive requests while they pass health checks",
			"pool", p.Pool, "vanished", len(to.lost), "ready", to.serving)
	}
	p.logged.instances, p.logged.waiting, p.logged.cutOff = now, to.waiting, to.cutOff()
}

// logDown logs the ready instances that have stopped or resumed receiving requests.
func (f *Follower) logDown(p *followed, down map[string]string) {
	for id, reason := range down {
		if p.logged.down[id] == "" {
			f.Log.Warn("a ready instance receives no requests", "pool", p.Pool, "id", id, "reason", reason)
		}
	}
	for id := range p.logged.down {
		if down[id] == "" && p.pool.Instances[id].State == "ready" {
			f.Log.Info("the instance receives requests again", "pool", p.Pool, "id", id)
		}
	}
	p.logged.down = down
}
