// Package cgroups finds the control groups that limit a Linux process.
package cgroups

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// Group is a control group, of version 2 unless V1 is set.
type Group struct {
	V1   bool
	root fs.FS
	dir  string
}

// Of returns the groups through which a controller, such as "cpu" or "memory", may limit a process. Each group
// precedes its ancestors. root contains proc and sys, and pid may be "self".
func Of(root fs.FS, pid, controller string) (groups []Group) {
	list, _ := fs.ReadFile(root, path.Join("proc", pid, "cgroup")) // other systems have no groups
	for line := range strings.Lines(string(list)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		mount, v1 := "sys/fs/cgroup", fields[1] != ""
		if v1 {
			if !slices.Contains(strings.Split(fields[1], ","), controller) {
				continue
			}
			mount = path.Join(mount, controller)
		}
		// Ancestors limit the process too, and a container may see its own cgroup at the mount point.
		for dir := path.Join(mount, path.Clean(fields[2])); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
			groups = append(groups, Group{v1, root, dir})
		}
	}
	return groups
}

// Read returns the content of one of the group's files, or "" if it cannot be read.
func (g Group) Read(file string) string {
	b, _ := fs.ReadFile(g.root, path.Join(g.dir, file))
	return string(b)
}
