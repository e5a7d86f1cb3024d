package state

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weir/proxy/sys/osfile"
)

// A directory is a default directory, with what it records about the edge that last used it.
type directory struct {
	path      string
	hasState  bool
	owner     string
	listeners []string
	started   time.Time // zero if the listeners are not recorded
}

func readDirectory(path string) directory {
	s := At(filepath.Join(path, sourcesName))
	d := directory{path: path, hasState: len(s.existingFiles()) > 0}
	owner, _, _ := s.read(ownerFile) // what cannot be read is unknown
	listeners, started, _ := s.read(listenersFile)
	d.owner = string(owner)
	d.listeners = strings.Fields(string(listeners))
	d.started = started
	return d
}

// neighbors returns the directories with state of the edges that share a place with the directory own.
func neighbors(own string) (all []directory) {
	parent := filepath.Dir(own)
	var paths []string
	if unit := unitDirectory(); unit != "" {
		parent = unit
		paths = append(paths, unit)
	}
	entries, _ := os.ReadDir(parent) // it need not exist yet
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "edge-") {
			paths = append(paths, filepath.Join(parent, e.Name()))
		}
	}
	for _, path := range paths {
		if d := readDirectory(path); d.hasState && path != own {
			all = append(all, d)
		}
	}
	return all
}

func listenerIDs(addrs []string) (ids []string) {
	for _, addr := range addrs {
		if id := edgeID([]string{addr}); id != "" {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// claim narrows down the candidates for an edge's directory, the last of which belongs to its ID. If that does not
// exist, -admin may have changed, and the edge takes over the last directory that records the same listeners.
func claim(candidates []string, listeners []string) ([]string, error) {
	own := readDirectory(candidates[len(candidates)-1])
	others := neighbors(own.path)
	same := slices.DeleteFunc(slices.Clone(others), func(d directory) bool {
		return len(listeners) == 0 || !slices.Equal(d.listeners, listeners)
	})
	if own.owner != "" || own.hasState {
		for _, d := range same {
			if !slices.Equal(own.listeners, listeners) || d.started.After(own.started) {
				return nil, undecided(own, d)
			}
		}
		return candidates, nil
	}
	if len(same) > 0 { // an upgrade that changes -admin leaves the earlier one behind
		return adopt(slices.MaxFunc(same, func(a, b directory) int { return a.started.Compare(b.started) }), own)
	}
	for _, d := range others {
		if d.mayBelongTo(listeners) && !d.isLocked() {
			return nil, undecided(d, own)
		}
	}
	return candidates, nil
}

// mayBelongTo reports whether d gives reason to think that an edge with another ID and these listeners has used it.
func (d directory) mayBelongTo(listeners []string) bool {
	if d.path == unitDirectory() {
		return d.owner != "" // without one, it was the -source-file of this service
	}
	isShared := func(id string) bool { return slices.Contains(listeners, id) }
	return d.started.IsZero() || slices.ContainsFunc(d.listeners, isShared)
}

func (d directory) isLocked() bool {
	lock, err := osfile.TryLock(filepath.Join(d.path, sourcesName+string(lockFile)))
	if err == nil {
		lock.Close() // nothing was written
	}
	return errors.Is(err, osfile.ErrInUse)
}

// adopt gives d the name of own, under which every release looks for it, and which frees the old name for other edges.
func adopt(d, own directory) ([]string, error) {
	if d.isLocked() {
		return nil, undecided(d, own)
	}
	if d.path == unitDirectory() {
		return []string{d.path}, nil
	}
	if err := os.Rename(d.path, own.path); err != nil {
		return nil, fmt.Errorf("%w: %w", undecided(d, own), err)
	}
	return []string{own.path}, osfile.SyncDir(filepath.Dir(own.path))
}

func undecided(a, b directory) error {
	return fmt.Errorf("cannot tell which saved state belongs to this edge; set -source-file to %s or %s, or remove "+
		"the one that no edge needs", filepath.Join(a.path, sourcesName), filepath.Join(b.path, sourcesName))
}
