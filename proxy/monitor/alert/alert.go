// Package alert collects what is wrong at an edge, for the admin API, events and a metric.
//
// A component reports a lasting condition as a Source, which is asked each time, so that no alert outlives its cause.
// An incident, such as a refused encoder, is passed to the Registry, and stays listed for incidentTTL.
package alert

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/proxy/monitor/event"
)

// An Alert is something that is wrong now. It concerns a stream, an origin, another edge, or else this edge.
type Alert struct {
	Path    string    `json:"path,omitempty"`
	Query   string    `json:"query,omitempty"`
	Origin  string    `json:"origin,omitempty"`
	Edge    string    `json:"edge,omitempty"`
	Push    string    `json:"push,omitempty"` // the ID of a push of the stream
	Message string    `json:"message"`
	Error   string    `json:"error,omitempty"` // the last error of a failed stream or reload
	Since   time.Time `json:"since,omitzero"`
	Kind    Kind      `json:"kind"`
	Reason  string    `json:"reason,omitempty"` // the main one for which viewers fail or are refused

	// These are set if several streams have failed for one cause. Path is then the first of them.
	Server  string   `json:"server,omitempty"`
	Streams int      `json:"streams,omitempty"`
	Paths   []string `json:"paths,omitempty"` // the first 100

	Ladder string `json:"ladder,omitempty"` // of which Path is a member

	Subject     string `json:"-"` // distinguishes alerts of one kind, where the stream and the origin do not
	NeedsLog    bool   `json:"-"` // no component logs it, so the Registry does
	HasOwnEvent bool   `json:"-"` // such as stream.down, so the Registry publishes none
	Cause       Cause  `json:"-"` // of a component that is not ready
}

// A key identifies an alert while its text changes.
type key struct {
	kind                               Kind
	path, query, origin, push, subject string
}

func (a Alert) key() key {
	if a.Streams > 0 { // the first of them may recover
		return key{kind: a.Kind, origin: a.Server, subject: a.Reason}
	}
	return key{a.Kind, a.Path, a.Query, a.Origin, a.Push, a.Subject}
}

func (a Alert) event(t event.Type) event.Event {
	return event.Event{
		Type: t, Kind: string(a.Kind), Path: a.Path, Query: a.Query, Origin: a.Origin, Push: a.Push,
		Message: a.Message, Error: a.Error,
	}
}

// A Source returns the current alerts of a component. The admin API waits for it.
type Source func() []Alert

const (
	incidentTTL  = time.Minute
	maxIncidents = 20 // anyone can cause them
)

type incident struct {
	Alert
	expires time.Time
}

// A Registry has the alerts of all components. Its zero value is ready for use, and Add and NoteRefusal accept nil.
type Registry struct {
	Log *zap.Logger // may be nil

	announced map[key]Alert // used only by Publish

	mu        sync.Mutex
	sources   []Source
	incidents map[key]incident
}

// Add registers sources for the life of the registry.
func (r *Registry) Add(sources ...Source) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sources = append(r.sources, sources...)
}

// A Refusal describes a publisher that was turned away.
type Refusal struct {
	Path, Protocol string
	Addr           netip.AddrPort
	Err            error
}

// NoteRefusal logs a refused publisher, and lists it as an incident. Both have only the folder of the path, since the
// last element may be a stream key that was meant for another server.
func (r *Registry) NoteRefusal(log *zap.Logger, p Refusal) {
	folder := path.Dir(cmp.Or(p.Path, "/"))
	log.Info("publisher refused", zap.String("folder", folder), zap.String("protocol", p.Protocol),
		zap.Stringer("address", p.Addr), zap.Error(p.Err))
	if r != nil {
		r.addIncident(Alert{
			Kind: PublisherRefused, Subject: p.Addr.Addr().String(),
			Message: fmt.Sprintf("the encoder at %s was refused", p.Addr.Addr()),
			Error:   fmt.Sprintf("%s below %.100s: %.300v", p.Protocol, folder, p.Err),
		})
	}
}

func (r *Registry) addIncident(a Alert) {
	k, now := a.key(), time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expireIncidents()
	old, isRepeated := r.incidents[k]
	if !isRepeated && len(r.incidents) == maxIncidents {
		return
	}
	if r.incidents == nil {
		r.incidents = map[key]incident{}
	}
	a.Since = cmp.Or(old.Since, now)
	r.incidents[k] = incident{a, now.Add(incidentTTL)}
}

func (r *Registry) expireIncidents() {
	maps.DeleteFunc(r.incidents, func(_ key, i incident) bool { return time.Now().After(i.expires) })
}

// List returns the current alerts, in no particular order.
func (r *Registry) List() (all []Alert) {
	r.mu.Lock()
	r.expireIncidents()
	for _, i := range r.incidents {
		all = append(all, i.Alert)
	}
	sources := r.sources
	r.mu.Unlock()
	for _, source := range sources {
		all = append(all, source()...)
	}
	return all
}

// Publish sends an event for each alert that has come or gone since the last call, and returns the current
// alerts. Only one goroutine may call it.
func (r *Registry) Publish(events *event.Log) []Alert {
	all, current := r.List(), map[key]Alert{}
	for _, a := range all {
		if !a.HasOwnEvent {
			current[a.key()] = a
		}
	}
	for k, a := range r.announced {
		if _, ok := current[k]; !ok {
			events.Publish(a.event(event.AlertCleared))
			r.log(zap.InfoLevel, "alert cleared", a)
		}
	}
	for k, a := range current {
		if _, ok := r.announced[k]; !ok {
			events.Publish(a.event(event.AlertRaised))
			r.log(zap.WarnLevel, "alert raised", a)
		}
	}
	r.announced = current
	return all
}

func (r *Registry) log(level zapcore.Level, message string, a Alert) {
	if a.NeedsLog && r.Log != nil {
		r.Log.Log(level, message, zap.String("kind", string(a.Kind)), zap.String("problem", a.Message),
			zap.String("subject", cmp.Or(a.Path, a.Origin, a.Subject)))
	}
}
