package haproxy

import "trivet/internal/atomicfile"

// writeFile atomically replaces a file. It is world-readable, because HAProxy may run as another user.
func writeFile(path string, content []byte) error {
	return atomicfile.Write(path, content, atomicfile.Options{Mode: 0o644})
}
