//go:build !unix

package inherit

import (
	"errors"
	"os"
	"syscall"
)

// received is never called: nobody passes anything.
func inheritedFile(int, string) *os.File { return nil }

func duplicate(syscall.Conn, string) (*os.File, error) { return nil, errors.ErrUnsupported }
