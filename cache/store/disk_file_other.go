//go:build !linux

package store

import "os"

// allocate does nothing on this platform, so a full disk is detected only when writing.
func allocate(*os.File, int64) error { return nil }

func openRegular(name string, flag int) (*os.File, error) { return os.OpenFile(name, flag, 0o600) }
