package state

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"go.uber.org/zap"

	"weir/proxy/sys/inherit"
	"weir/proxy/sys/osfile"
)

// sourcesName is the name of the file Sources in a default directory.
const sourcesName = "sources"

// OpenDefault locks and returns the store in the default directory of the edge with the given listen addresses. It
// fails if a directory may or may not be that edge's. An edge without a fixed port cannot be recognized after a
// restart, and gets a directory only from systemd.
func OpenDefault(admin string, viewers []string, inherited *inherit.State, log *zap.Logger) (*Store, error) {
	id := edgeID(append([]string{admin}, viewers...))
	listeners := listenerIDs(viewers)
	dirs, err := directories(id)
	if len(dirs) > 0 && id != "" && !inherited.IsSuccessor() { // a successor gets the state from the old process
		if dirs, err = claim(dirs, listeners); err != nil {
			return nil, err
		}
	}
	for _, dir := range dirs {
		s := &Store{
			path: filepath.Join(dir, sourcesName), isDefault: true, inherited: inherited, log: log,
			spare:   map[File]int{},
			pending: map[File][]byte{ownerFile: []byte(id), listenersFile: []byte(strings.Join(listeners, " ") + "\n")},
		}
		if err = s.open(); err == nil {
			return s, nil
		}
		if !errors.Is(err, osfile.ErrInUse) {
			break
		}
	}
	off := &Store{log: log}
	off.report(err)
	return off, nil
}

// open fails if the store must never write: its files are those of another edge, or cannot be read.
func (s *Store) open() error {
	s.found = s.existingFiles()
	for _, f := range s.found {
		if _, _, err := s.read(f); errors.Is(err, os.ErrPermission) {
			return err
		}
	}
	err := s.flush()
	if errors.Is(err, osfile.ErrInUse) {
		return fmt.Errorf("%s: %w", filepath.Dir(s.path), err)
	}
	s.report(err)
	return nil
}

// edgeID names an edge after the first of its addresses that has a fixed port, which no other edge of the machine can
// bind. The ID stays the same when a port on 127.0.0.1 is opened to the network.
func edgeID(addrs []string) string {
	for _, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr)
		if port == "" || port == "0" {
			continue
		}
		switch host {
		case "", "0.0.0.0", "::", "localhost", "127.0.0.1":
			return "edge-" + port
		}
		return "edge-" + strings.ReplaceAll(host, ":", "_") + "-" + port
	}
	return ""
}

// directories returns the candidates for an edge's directory. systemd's belongs to the first edge that uses it, and
// others of the same unit get subdirectories.
func directories(id string) ([]string, error) {
	unit := unitDirectory()
	if unit == "" {
		return userDirectories(id)
	}
	if owner, _ := os.ReadFile(filepath.Join(unit, sourcesName+string(ownerFile))); string(owner) == id {
		return []string{unit}, nil
	}
	own := filepath.Join(unit, id)
	if _, err := os.Stat(own); err == nil {
		return []string{own}, nil
	}
	return []string{unit, own}, nil
}

// unitDirectory returns the state directory that systemd has made for the service, or "".
func unitDirectory() string {
	unit, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	return unit
}

func userDirectories(id string) ([]string, error) {
	if id == "" {
		return nil, nil
	}
	home, err := stateHome()
	if err != nil {
		return nil, err
	}
	return []string{filepath.Join(home, "weir", id)}, nil
}

// stateHome follows the XDG Base Directory Specification, which has a relative path ignored.
func stateHome() (string, error) {
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return dir, nil
	}
	if runtime.GOOS == "windows" {
		return os.UserCacheDir() // %LocalAppData%
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state"), err
}
