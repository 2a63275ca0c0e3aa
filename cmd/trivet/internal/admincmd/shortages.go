package admincmd

import (
	"fmt"
	"strings"

	"trivet/internal/sizing"
)

// lowDisk describes a member's disk if it is stalled, has no space for the next snapshot, or is nearly full.
// Otherwise it returns "".
func (n nodeRow) lowDisk() string {
	if n.member == nil {
		return ""
	}
	r := n.member.Resources
	if r.DiskStalled {
		return "its disk is not responding; writes wait until a quorum of disks does"
	}
	if r.DiskFull {
		return fmt.Sprintf("its disk has no space for the next snapshot: %d of %d MiB are free; writes fail unless a quorum has space", r.DiskFreeBytes>>20, r.DiskSizeBytes>>20)
	}
	if r.DiskSizeBytes == 0 || r.DiskFreeBytes >= min(2*sizing.SegmentBytes, r.DiskSizeBytes/8) {
		return ""
	}
	return fmt.Sprintf("its disk is nearly full: %d of %d MiB are free", r.DiskFreeBytes>>20, r.DiskSizeBytes>>20)
}

// shortages returns a line for each member whose disk has a problem (see lowDisk), and one if the store's quota
// is nearly used up by keys that are not evictable.
func (s clusterStatus) shortages() string {
	var text strings.Builder
	for _, n := range s.Nodes {
		if low := n.lowDisk(); low != "" {
			fmt.Fprintf(&text, "%s: %s\n", n.name(), low)
		}
		if st := n.Status; st != nil && st.Role == "leader" && st.QuotaBytes > 0 && st.Bytes-st.EvictableBytes > st.QuotaBytes/5*4 {
			fmt.Fprintf(&text, "%d%% of the quota of %d bytes is used; writes that would exceed it fail\n", 100*(st.Bytes-st.EvictableBytes)/st.QuotaBytes, st.QuotaBytes)
		}
	}
	return text.String()
}
