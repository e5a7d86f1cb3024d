package api

import (
	"net/http"
	"slices"
	"strings"

	"weir/proxy/config/pathrule"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/stream"
)

// A PushStore changes the pushes of a node. Errors that the client can correct are *problem.Details.
type PushStore interface {
	// StoredPush returns a push that was added through the admin API, with its stream key.
	StoredPush(id string) stream.PushConfig
	// SetPush stores and applies a push. A nil config removes it.
	SetPush(id string, c *stream.PushConfig) error
}

// controlPushesPath is where other edges request the state of this edge's pushes.
const controlPushesPath = "/pushes"

var (
	errNoPush       = problem.New(http.StatusNotFound, "no push has this ID")
	errPushInConfig = problem.New(http.StatusConflict, "this push is defined in the configuration; change it there")
)

func (s *Server) ownPushes() []stream.Push {
	if s.cfg.Splitter == nil {
		return nil
	}
	return s.cfg.Splitter.Pushes()
}

// clusterPushes returns this edge's pushes, with each stream as the edge that sends it describes it.
func (s *Server) clusterPushes(r *http.Request) (all []stream.Push, unreachable []string, err error) {
	all = s.ownPushes()
	isCluster, err := s.coversCluster(r)
	if !isCluster || len(all) == 0 {
		return all, nil, err
	}
	peers, unreachable := askPeers[[]stream.Push](s, r, toAll(http.MethodGet, controlPushesPath, nil))
	for _, pushes := range peers {
		for _, p := range pushes {
			if i := indexOfPush(all, p.ID); i >= 0 && all[i].Path == p.Path {
				all[i].Streams = mergeStreams(all[i].Streams, p.Streams)
			}
		}
	}
	return all, unreachable, nil
}

func indexOfPush(all []stream.Push, id string) int {
	return slices.IndexFunc(all, func(p stream.Push) bool { return p.ID == id })
}

func mergeStreams(all, others []stream.PushStatus) []stream.PushStatus {
	for _, o := range others {
		switch i := slices.IndexFunc(all, func(s stream.PushStatus) bool { return s.Path == o.Path }); {
		case i < 0:
			all = append(all, o)
		case o.Outranks(all[i]):
			all[i] = o
		}
	}
	return all
}

func (s *Server) listPushes(r *http.Request) (ListPage[stream.Push], error) {
	all, unreachable, err := s.clusterPushes(r)
	if err != nil {
		return ListPage[stream.Push]{}, err
	}
	var matching []stream.Push
	for _, p := range all {
		if path := r.URL.Query().Get("path"); path != "" {
			if _, ok := pathrule.Glob(p.Path).Match(path); !ok {
				continue
			}
			p.Streams = slices.DeleteFunc(p.Streams, func(s stream.PushStatus) bool { return s.Path != path })
		}
		p.Summarize()
		matching = append(matching, p)
	}
	page, err := pageOf(r, matching, func(p stream.Push) string { return p.Path + " " + p.ID })
	page.Unreachable = unreachable
	return page, err
}

func (s *Server) push(r *http.Request) (stream.Push, error) {
	all, _, err := s.clusterPushes(r)
	if err != nil {
		return stream.Push{}, err
	}
	i := indexOfPush(all, r.PathValue("id"))
	if i < 0 {
		return stream.Push{}, errNoPush
	}
	all[i].Summarize()
	return all[i], nil
}

// checkEditable returns errNoPush or errPushInConfig unless the admin API has added the push.
func (s *Server) checkEditable(id string) error {
	all := s.ownPushes()
	switch i := indexOfPush(all, id); {
	case i < 0:
		return errNoPush
	case !all[i].Editable:
		return errPushInConfig
	}
	return nil
}

// savePush serves PUT, which replaces a push, and PATCH, which keeps the fields that the body lacks.
func (s *Server) savePush(w http.ResponseWriter, r *http.Request) error {
	if s.cfg.Splitter == nil {
		return errNoSplitter
	}
	body, err := readBody(r)
	if err != nil {
		return err
	}
	if _, err := s.coversCluster(r); err != nil { // or the response would fail after the change
		return err
	}
	code, err := s.editPush(r.PathValue("id"), body, r.Method == http.MethodPatch)
	if err != nil {
		return err
	}
	saved, err := s.push(r)
	if err != nil {
		return err
	}
	return writeJSON(w, r, code, saved)
}

func (s *Server) editPush(id string, body []byte, isPatch bool) (code int, err error) {
	s.editing.Lock()
	defer s.editing.Unlock()
	var c stream.PushConfig
	code = http.StatusOK
	switch err := s.checkEditable(id); {
	case err == errNoPush && !isPatch:
		code = http.StatusCreated
	case err != nil:
		return 0, err
	case isPatch:
		c = s.cfg.Pushes.StoredPush(id)
	}
	if err := decode(body, &c); err != nil {
		return 0, err
	}
	c.Path, err = cleanPath(c.Path)
	if err != nil {
		return 0, err
	}
	if err := s.cfg.Splitter.CheckPush(id, c); err != nil {
		return 0, badRequest("invalid push: %v", err)
	}
	return code, s.cfg.Pushes.SetPush(id, &c)
}

func (s *Server) deletePush(r *http.Request) error {
	s.editing.Lock()
	defer s.editing.Unlock()
	if err := s.checkEditable(r.PathValue("id")); err != nil {
		return err
	}
	return s.cfg.Pushes.SetPush(r.PathValue("id"), nil)
}

// pushAlerts returns the pushes that fail at this edge. Those that fail at one server for one cause share an alert.
func (s *Server) pushAlerts() (all []Alert) {
	byCause := map[[2]string][]Alert{}
	for _, p := range s.ownPushes() {
		for _, one := range append(p.Streams, p.PushStatus) {
			if one.State == stream.PushSending && one.LastErrorAt.After(one.Since) {
				all = append(all, Alert{
					Path: one.Path, Push: p.ID, Message: "the push " + p.ID + " may not be usable at " + p.Server,
					Kind: alert.PushUnusable, Error: one.LastError, Since: one.LastErrorAt,
				})
			}
			if one.State == stream.PushFailed {
				// The start of an error may have the local port.
				cause := [2]string{p.Server, one.LastError[strings.LastIndexByte(one.LastError, ':')+1:]}
				byCause[cause] = append(byCause[cause], Alert{
					Path: one.Path, Push: p.ID, Message: "the push " + p.ID + " to " + p.Server + " fails",
					Kind: alert.PushFailed, Error: one.LastError, Since: one.Since, HasOwnEvent: true,
				})
			}
		}
	}
	for cause, alerts := range byCause {
		a := mergeAlerts(cause[0], alerts)
		if a.Streams > 0 {
			a.Message = "cannot push to " + a.Server
		}
		all = append(all, a)
	}
	return all
}
