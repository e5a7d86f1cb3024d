package admin

import (
	"encoding/json"
	"net/http"
	"time"

	"go.uber.org/zap"
)

// statusResponse is the body of /status.json.
type statusResponse struct {
	Version  string                     `json:"version"`
	Uptime   int64                      `json:"uptime_s"`
	Ready    bool                       `json:"ready"`
	Draining bool                       `json:"draining"`
	Parts    map[string]json.RawMessage `json:"parts"` // the Status of each part, by name
}

func (a *Admin) status() statusResponse {
	s := statusResponse{
		Version: a.conf.Version, Uptime: int64(time.Since(a.started).Seconds()),
		Ready: a.Ready() == nil, Draining: a.draining.Load(), Parts: map[string]json.RawMessage{},
	}
	for _, p := range a.conf.Parts {
		s.Parts[p.Name] = a.partStatus(p)
	}
	return s
}

// A Summary is the health of a node, without the status of its parts.
type Summary struct {
	Version  string   `json:"version"`
	Uptime   int64    `json:"uptime_s"`
	Ready    bool     `json:"ready"`
	Draining bool     `json:"draining"` // for a shutdown, or at an operator's request
	LogLevel string   `json:"log_level"`
	Problems []string `json:"problems,omitempty"` // one for each part that is degraded or not ready
}

// Summary returns the node's health.
func (a *Admin) Summary() Summary {
	checks, err := a.checks()
	s := Summary{
		Version: a.conf.Version, Uptime: int64(time.Since(a.started).Seconds()), Ready: err == nil,
		Draining: a.isDraining(), LogLevel: a.conf.Level.String(),
	}
	for _, c := range checks {
		if c.State != stateOK {
			s.Problems = append(s.Problems, c.Name+": "+c.Reason)
		}
	}
	return s
}

// partStatus marshals one part's status, so that a value that cannot be marshaled, such as NaN, does not hide the other
// parts.
func (a *Admin) partStatus(p NamedPart) json.RawMessage {
	b, err := json.Marshal(p.Part.Status())
	if err != nil {
		a.log.Warn("cannot marshal a component's status", zap.String("part", p.Name), zap.Error(err))
		b, _ = json.Marshal(map[string]string{"error": err.Error()}) // strings always marshal
	}
	return b
}

func (a *Admin) serveStatus(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	enc.Encode(a.status()) //nolint:errcheck // the client has disconnected
}

// isDraining reports whether the node drains for a shutdown, or at an operator's request.
func (a *Admin) isDraining() bool {
	return a.draining.Load() || (a.conf.IsDrained != nil && a.conf.IsDrained())
}
