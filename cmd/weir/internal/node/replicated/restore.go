package replicated

import (
	"errors"
	"time"

	"go.uber.org/zap"
)

// refreshInterval is how often an unchanged map is saved, so that the age of its file is how long the edge was off.
const refreshInterval = 24 * time.Hour

// Restore merges a copy that was saved at the given time, and saves the result.
//
// A copy older than tombstoneTTL is stale: it may have entries whose deletion the cluster has forgotten. It is held
// back until the copies of the other edges are known.
func (m *Map) Restore(saved []Entry, at time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(saved) > 0 && time.Since(at) > tombstoneTTL {
		m.stale, saved = saved, nil
	}
	if err := m.merge(saved); err != nil || !m.isStarted.Load() {
		return err
	}
	return errors.Join(m.resolveStale(), m.saveCurrent())
}

// finishStart follows the first copy from the other edges.
func (m *Map) finishStart() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.resolveStale(); err != nil {
		m.cfg.Log.Warn("cannot restore the saved sources and bans", zap.Error(err))
	}
	m.isStarted.Store(true)
}

// resolveStale merges the stale copy if it has the latest write, as after a stop of the whole cluster. Otherwise the
// cluster has gone on without this edge, and has deleted what it lacks. m.mu must be held.
func (m *Map) resolveStale() error {
	stale, current := m.stale, m.table.Load()
	m.stale = nil
	if latestVersion(stale) > latestVersion(current.sorted()) {
		return m.merge(stale)
	}
	var deleted []Entry
	for _, e := range stale {
		if e.IsLive(time.Now()) && current.get(e.Key) == (Entry{}) {
			deleted = append(deleted, Entry{Key: e.Key, Version: e.Version})
		}
	}
	if len(deleted) == 0 {
		return nil
	}
	m.cfg.Log.Warn("this edge was off for over 30 days; setting aside the saved entries that the cluster lacks",
		zap.Int("entries", len(deleted)))
	m.cfg.Apply(deleted) // the edge's own files may have them too
	return m.cfg.SaveOutdated(Encode(stale))
}

func latestVersion(entries []Entry) (version int64) {
	for _, e := range entries {
		version = max(version, e.Version)
	}
	return version
}

// refreshSaved saves the map if that was last done refreshInterval ago.
func (m *Map) refreshSaved() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.savedAt) < refreshInterval {
		return
	}
	if err := m.saveCurrent(); err != nil {
		m.cfg.Log.Warn("the saved copy will seem older than it is", zap.Error(err))
	}
}

// saveCurrent saves the map, unless it was never used. m.mu must be held.
func (m *Map) saveCurrent() error {
	if t := m.table.Load(); t.count > 0 {
		return m.save(t)
	}
	return nil
}
