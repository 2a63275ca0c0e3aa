//go:build !linux

package doctor

// Host returns no findings on platforms other than Linux.
func Host(string, Data) []Finding { return nil }
