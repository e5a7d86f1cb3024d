package api

import (
	"net/http"
	"time"

	"weir/proxy/monitor/outcome"
)

// An Origin is one address of an origin server.
type Origin struct {
	Name        string    `json:"name"`
	Scheme      string    `json:"scheme"`
	Pools       []string  `json:"pools,omitempty"`
	Strip       bool      `json:"strip,omitempty"`
	State       string    `json:"state"` // see package health
	Reason      string    `json:"reason,omitempty"`
	Since       time.Time `json:"since,omitzero"`
	Draining    bool      `json:"draining"`
	DrainedBy   []string  `json:"drained_by,omitempty"`
	Full        bool      `json:"full"`
	Streams     []string  `json:"streams,omitempty"`
	Discovered  bool      `json:"discovered"`
	Agent       string    `json:"agent,omitempty"`
	IsAgentLost bool      `json:"agent_lost,omitempty"`
	Weight      int       `json:"weight"`
	Sessions    int       `json:"sessions"`
	Load        *float64  `json:"load,omitempty"`
	Dials       uint64    `json:"dials"`
	Failures    uint64    `json:"failures"`
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`

	RenumberedPlaylists int `json:"renumbered_playlists,omitempty"`

	Recent outcome.OriginResults `json:"recent"`
}

func (s *Server) listOrigins(r *http.Request) (ListPage[Origin], error) {
	var all []Origin
	for _, o := range s.cfg.Balancer.Servers() {
		all = append(all, Origin{
			Name: o.Name, Scheme: o.Scheme, Pools: o.Pools, Strip: o.Strip,
			State: o.State, Reason: o.Reason, Since: o.Since,
			Draining: o.Word == "draining", Discovered: o.Discovered, Weight: o.Weight, Sessions: o.Sessions,
			Load: o.Load, Dials: o.Dials, Failures: o.Failures, LastError: o.LastError, LastErrorAt: o.LastErrorAt,
			Full: o.Full, Agent: o.Agent, Streams: o.Streams, Recent: o.Recent,
			DrainedBy: o.DrainedBy, IsAgentLost: o.IsAgentLost,
			RenumberedPlaylists: s.cfg.Balancer.PlaylistOffsets().CountAt(o.Name),
		})
	}
	return pageOf(r, all, func(o Origin) string { return o.Name + " " + o.Scheme })
}

// NoteHeader warns that the drain of an origin has not reached the other edges of a cluster.
const NoteHeader = "Weir-Note"

func (s *Server) patchOrigin(w http.ResponseWriter, r *http.Request) (err error) {
	var patch struct {
		Draining   *bool `json:"draining"`
		Everywhere bool  `json:"everywhere"`
	}
	if err := readJSON(r, &patch); err != nil {
		return err
	}
	if patch.Draining == nil {
		return badRequest("draining is required")
	}
	if patch.Everywhere {
		err = s.cfg.DrainEverywhere(r.PathValue("name"), *patch.Draining)
	} else {
		err = s.cfg.Balancer.SetDrain(r.PathValue("name"), *patch.Draining)
	}
	if err != nil {
		return err
	}
	if !patch.Everywhere && s.cfg.Members != nil {
		w.Header().Set(NoteHeader, "at this edge only; set everywhere for the whole cluster")
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
