package osfile

// This file opens the files of a local folder that viewers may read.

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// systemFolders are the recycle bins, snapshots and thumbnails of NAS systems and Windows, in lower case.
var systemFolders = []string{
	"#recycle", "#snapshot", "@eadir", "@recycle", "@recently-snapshot", "$recycle.bin", "recycler",
	"network trash folder", "system volume information",
}

// IsHidden reports whether an element of a relative path is a system folder or starts with a dot, as ".." does too.
func IsHidden(name string) bool {
	return name != "." && slices.ContainsFunc(strings.Split(name, "/"), func(element string) bool {
		return strings.HasPrefix(element, ".") || slices.Contains(systemFolders, strings.ToLower(element))
	})
}

// volumeVersion matches the folder to which Kubernetes links the files of a ConfigMap.
var volumeVersion = regexp.MustCompile(`^\.\.\d[\d_.]*/`)

// OpenPublic opens a directory, or a regular file whose name the caller accepts. It returns fs.ErrNotExist for anything
// else, and for what is hidden, withheld or outside the folder. These rules apply to the target of a symbolic link too.
//
// The folder is opened for each call, so it can be replaced or mounted while the edge runs.
func OpenPublic(folder, name string, accepts func(name string) bool) (*os.File, fs.FileInfo, error) {
	if !fs.ValidPath(filepath.ToSlash(strings.ToValidUTF8(name, "?"))) || IsHidden(name) {
		return nil, nil, fs.ErrNotExist
	}
	dir, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return nil, nil, err
	}
	target, err := filepath.EvalSymlinks(filepath.Join(dir, name))
	if err != nil {
		return nil, nil, err
	}
	target, err = filepath.Rel(dir, target)
	if err != nil || IsHidden(volumeVersion.ReplaceAllString(filepath.ToSlash(target), "")) {
		return nil, nil, fs.ErrNotExist
	}
	root, err := os.OpenRoot(dir) // confines the access even if a link changes after the checks above
	if err != nil {
		return nil, nil, err
	}
	defer root.Close() //nolint:errcheck // it is only read
	isAccepted := accepts(name) && accepts(target)
	isServed := func(info fs.FileInfo) bool { return info.IsDir() || info.Mode().IsRegular() && isAccepted }
	if info, err := root.Stat(target); err != nil || !isServed(info) { // opening a device may have side effects
		return nil, nil, cmp.Or(err, fs.ErrNotExist)
	}
	file, err := root.OpenFile(target, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a FIFO
	if err != nil {
		return nil, nil, err
	}
	info, err := file.Stat()
	if err != nil || !isServed(info) || isWithheld(dir, name, target, info) {
		file.Close() //nolint:errcheck // it is only read
		return nil, nil, cmp.Or(err, fs.ErrNotExist)
	}
	return file, info, nil
}

// IsOutage reports whether an error of OpenPublic comes from the disk or the system, so that the file may well exist.
func IsOutage(err error) bool {
	outages := []error{syscall.EIO, syscall.EMFILE, syscall.ENFILE, syscall.ESTALE}
	return slices.ContainsFunc(outages, func(outage error) bool { return errors.Is(err, outage) })
}
