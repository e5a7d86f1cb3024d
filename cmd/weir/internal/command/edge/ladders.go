package edge

import "encoding/json"

// applyLadders puts the stored ladders into effect. The value of an entry is the list of a ladder's members in JSON.
// r.mu must be held.
func (r *configReloader) applyLadders() error {
	all := map[string][]string{}
	for _, path := range r.storedLadders.paths() {
		var members []string
		if json.Unmarshal([]byte(r.storedLadders.target(path)), &members) != nil {
			members = nil // so that it is listed with an error
		}
		all[path] = members
	}
	if r.splitter != nil {
		r.splitter.SetStoredLadders(all)
	}
	return nil
}

// setLadder is api.Config.SetLadder.
func (r *configReloader) setLadder(path string, members []string) error {
	var value []byte
	if members != nil {
		value, _ = json.Marshal(members) // has no value that can fail
	}
	return sourceProblem(r.change(r.storedLadders, path, string(value), r.shared != nil))
}
