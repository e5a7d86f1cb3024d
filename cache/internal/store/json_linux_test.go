package store

import (
	"os"
	"path/filepath"
	"testing"

	"weir/proxy/proxytest"
)

// A Save that fails on a full disk leaves the previous file intact.
func TestSaveIsAtomic(t *testing.T) {
	file := filepath.Join(t.TempDir(), "value")
	proxytest.Must(t, Save(file, "first"))
	proxytest.Must(t, os.Symlink("/dev/full", file+tempSuffix))
	if err := Save(file, "second"); err == nil {
		t.Error("a value is saved on a full disk")
	}
	if at, err := os.Lstat(file); err != nil || !at.Mode().IsRegular() {
		t.Fatalf("the file was replaced by a non-regular one: %v", err)
	}
	var v string
	if err := Load(file, &v); err != nil || v != "first" {
		t.Errorf("the file has %q, %v", v, err)
	}
}
