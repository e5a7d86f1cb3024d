package host

import (
	"errors"
	"net/url"
	"regexp"
	"runtime"
	"strings"
	"syscall"
)

const isWindows = runtime.GOOS == "windows"

var driveLetter = regexp.MustCompile(`^/?[A-Za-z]:/`)

// FilePath returns the local path, with forward slashes, that an option names. It reports whether the target is a file
// by its form: a file URL, an absolute path, or one that starts at "." or "..". Any other may be a relative path, or a
// URL.
func FilePath(target string) (path string, isFile bool) { return filePath(target, isWindows) }

func filePath(target string, isWindows bool) (string, bool) {
	path, isURL := strings.CutPrefix(target, "file:")
	if isURL {
		if rest, ok := strings.CutPrefix(path, "//localhost/"); ok {
			path = "///" + rest
		}
		path = strings.TrimPrefix(path, "//")
		if decoded, err := url.PathUnescape(path); err == nil {
			path = decoded
		}
	}
	if isWindows {
		path = strings.ReplaceAll(path, `\`, "/")
		if driveLetter.MatchString(path) {
			return strings.TrimPrefix(path, "/"), true
		}
	}
	switch first, _, _ := strings.Cut(path, "/"); first {
	case "", ".", "..":
		return path, path != ""
	}
	return path, isURL
}

// IsDiskFull reports whether a write has failed for lack of space or quota.
func IsDiskFull(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	switch errno {
	case syscall.ENOSPC, syscall.EDQUOT:
		return true
	case 39, 112, 1295: // ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL, ERROR_DISK_QUOTA_EXCEEDED
		return isWindows
	}
	return false
}
