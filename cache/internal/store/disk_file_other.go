//go:build !linux

package store

import "os"

func renameFile(from, to string) error { return os.Rename(from, to) }

func openRegular(name string, flag int) (*os.File, error) { return os.OpenFile(name, flag, 0o600) }
