// Package atomicfile writes files atomically and durably.
//
// The content goes to a temporary file, which is synced and then renamed; the directory is synced last. Readers
// see either the previous file or the complete new one, also after a crash. Once a write has returned nil, the
// new file survives a power failure.
//
// A crash can leave the temporary file behind: see [IsTemp] and [RemoveStaleTemps].
//
// On Windows, directories are not synced, and a rename is only as atomic as [os.Rename] is there.
package atomicfile
