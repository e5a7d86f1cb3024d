package edge

import (
	"encoding/json"

	"go.uber.org/zap"

	"weir/proxy/monitor/stream"
)

// applyPushes puts the stored pushes into effect. The path of an entry is "/" and the push's ID, and its value is a
// stream.PushConfig in JSON. r.mu must be held.
func (r *configReloader) applyPushes() error {
	all := map[string]stream.PushConfig{}
	for _, path := range r.storedPushes.paths() {
		all[path[1:]] = r.decodePush(path)
	}
	if r.splitter != nil {
		r.splitter.SetStoredPushes(all)
	}
	return nil
}

// decodePush returns a stored push. A damaged one has no URL, so that it is listed as failed. r.mu must be held.
func (r *configReloader) decodePush(path string) (c stream.PushConfig) {
	if json.Unmarshal([]byte(r.storedPushes.target(path)), &c) != nil {
		r.log.Warn("a stored push is not valid JSON", zap.String("push", path[1:]))
		return stream.PushConfig{}
	}
	return c
}

// StoredPush implements api.PushStore.
func (r *configReloader) StoredPush(id string) stream.PushConfig {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.decodePush("/" + id)
}

// SetPush implements api.PushStore.
func (r *configReloader) SetPush(id string, c *stream.PushConfig) error {
	var value []byte
	if c != nil {
		value, _ = json.Marshal(c) // has no value that can fail
	}
	return sourceProblem(r.change(r.storedPushes, "/"+id, string(value), r.shared != nil))
}
