package wal

import (
	"fmt"
	"log"
	"os"
)

// raft-wal indirectly imports capnslog, whose init redirects the standard logger. Undo that, because the
// logger belongs to the program that embeds a member.
func init() {
	if fmt.Sprintf("%T", log.Writer()) == "capnslog.packageWriter" {
		log.SetOutput(os.Stderr)
		log.SetFlags(log.LstdFlags)
	}
}
