package export

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"weir/proxy/sys/osfile"
)

const (
	ledgerName, lockName = "exports.json", "exports.lock"
	// maxDone bounds the ranges of an entry. Beyond it, the oldest ones merge.
	maxDone = 1000
)

// A ledger is the stored state of an edge's exports. It is JSON, so fields may only be added.
type ledger struct {
	ID      string            // names the temporary files, since edges may share a directory
	Streams map[string]*entry // by key
}

// key escapes a path, since JSON cannot hold every one.
func key(path string) string { return url.PathEscape(path) }

func pathOf(key string) string {
	path, _ := url.PathUnescape(key) // an invalid one has no files, and leaves the ledger
	return path
}

// An entry is the state of a stream.
type entry struct {
	Done         rangeSet    // by any edge
	PendingSince time.Time   `json:",omitzero"` // the start of this edge's oldest media that is not done
	LostAt       time.Time   `json:",omitzero"` // when such media was last deleted
	Staged       *stagedFile `json:",omitempty"`
	LastFile     string      `json:",omitempty"`

	err       error // until the export has been made up
	retryAt   time.Time
	runningAt time.Time
}

// A stagedFile is complete under its temporary name. It is in the ledger before it gets its real one, so that a crash
// neither loses nor repeats it.
type stagedFile struct {
	Temp, Name string
	Ranges     rangeSet
}

func (x *entry) markDone(more rangeSet) {
	if len(more.without(x.Done)) == 0 {
		return
	}
	x.Done, x.err = x.Done.with(more), nil
	if n := len(x.Done) - maxDone; n > 0 {
		x.Done[n].Start = x.Done[0].Start
		x.Done = x.Done[n:]
	}
}

func (x *entry) hasRecentLoss() bool { return time.Since(x.LostAt) < lossTTL }

// problem returns the text of an alert, or "".
func (x *entry) problem() string {
	switch {
	case x.err != nil:
		return x.err.Error()
	case x.hasRecentLoss():
		return "media was deleted from the window before its export, last at " + x.LostAt.Format(time.RFC3339)
	case !x.PendingSince.IsZero() && time.Since(x.PendingSince) > maxLength*3/2:
		return "media since " + x.PendingSince.Format(time.RFC3339) + " is still waiting for its export"
	}
	return ""
}

// load reads the ledger. It replaces no damaged one, since that would repeat exports.
func (e *Exporter) load() error {
	l, name := ledger{ID: rand.Text()}, filepath.Join(e.cfg.StateDir, ledgerName)
	text, err := os.ReadFile(name)
	if err == nil {
		err = json.Unmarshal(text, &l)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot read %s; delete it to export all windows again: %w", name, err)
	}
	if l.Streams == nil {
		l.Streams = map[string]*entry{}
	}
	maps.DeleteFunc(l.Streams, func(_ string, x *entry) bool { return x == nil })
	for _, x := range l.Streams {
		if !x.PendingSince.IsZero() && !e.cfg.IsSuccessor {
			x.err = errInterrupted
		}
	}
	e.update(func() { e.ledger, e.saved, e.isReady, e.problem = l, text, true, nil })
	return nil
}

// save writes the ledger if it has changed.
func (e *Exporter) save() error {
	text, err := json.Marshal(e.ledger)
	isUnused := e.saved == nil && len(e.ledger.Streams) == 0
	if err != nil || isUnused || bytes.Equal(text, e.saved) {
		return err
	}
	name := filepath.Join(e.cfg.StateDir, ledgerName)
	if err := osfile.WriteFile(name, name+tempSuffix, text); err != nil {
		return err
	}
	e.saved = text
	return nil
}
