//go:build !unix

package fsspace

import "errors"

// Of is not supported on this platform.
func Of(string) (Space, error) { return Space{}, errors.ErrUnsupported }
