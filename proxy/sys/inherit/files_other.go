//go:build !unix

package inherit

import (
	"errors"
	"os"
	"syscall"
)

// inheritedFile is never called, because this system cannot pass descriptors.
func inheritedFile(int, string) *os.File { return nil }

func duplicate(syscall.Conn, string) (*os.File, error) { return nil, errors.ErrUnsupported }
