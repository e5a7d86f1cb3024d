package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
)

var (
	errNoLadder       = problem.New(http.StatusNotFound, "this path has no ladder")
	errLadderInConfig = problem.New(http.StatusConflict, "this ladder is defined in the configuration; change it there")
	errLadderAtSource = problem.New(http.StatusConflict,
		"a source or a channel has this path; give the ladder one of its own")
)

func (s *Server) ladders() []stream.Ladder {
	if s.cfg.Splitter == nil {
		return nil
	}
	return s.cfg.Splitter.LadderConfigs()
}

func (s *Server) listLadders(r *http.Request) (ListPage[stream.Ladder], error) {
	return pageOf(r, s.ladders(), func(l stream.Ladder) string { return l.Path })
}

// ladder returns the ladder that r names. With errNoLadder, it returns an editable one without members.
func (s *Server) ladder(r *http.Request) (stream.Ladder, error) {
	path, err := cleanPath(r.PathValue("path"))
	for _, l := range s.ladders() {
		if l.Path == path {
			return l, nil
		}
	}
	return stream.Ladder{Path: path, Editable: true}, cmp.Or[error](err, errNoLadder)
}

// readMembers returns the canonical paths in the body of r.
func readMembers(r *http.Request) (members []string, err error) {
	var body struct {
		Members []string `json:"members"`
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	for _, m := range body.Members {
		path, err := cleanPath(m)
		if err != nil || strings.ContainsAny(m, "{}") || strings.Contains(m, "://") {
			return nil, badRequest("each member must be the path of one stream, such as /cam/door-main")
		}
		members = append(members, path)
	}
	return members, nil
}

func (s *Server) putLadder(w http.ResponseWriter, r *http.Request) error {
	members, err := readMembers(r)
	if err != nil {
		return err
	}
	saved, code, err := s.editLadder(r, members)
	if err != nil {
		return err
	}
	return writeJSON(w, r, code, saved)
}

func (s *Server) editLadder(r *http.Request, members []string) (l stream.Ladder, code int, err error) {
	s.editing.Lock()
	defer s.editing.Unlock()
	code = http.StatusOK
	l, err = s.ladder(r)
	if err == errNoLadder {
		code, err = http.StatusCreated, nil
	}
	switch {
	case err != nil:
		return l, 0, err
	case s.cfg.Splitter == nil:
		return l, 0, errNoSplitter
	case !l.Editable:
		return l, 0, errLadderInConfig
	case s.sourceTarget(l.Path) != "", slices.Contains(s.channels, l.Path):
		return l, 0, errLadderAtSource
	}
	if err := s.cfg.Splitter.CheckLadder(l.Path, members); err != nil {
		return l, 0, badRequest("invalid ladder: %v", err)
	}
	l.Members, l.Error = members, ""
	return l, code, s.cfg.SetLadder(l.Path, members)
}

func (s *Server) deleteLadder(r *http.Request) error {
	s.editing.Lock()
	defer s.editing.Unlock()
	switch l, err := s.ladder(r); {
	case err != nil:
		return err
	case !l.Editable:
		return errLadderInConfig
	default:
		return s.cfg.SetLadder(l.Path, nil)
	}
}

// ladderOf returns the ladder that is or contains the stream at path, and its members. Both are empty if there is none.
func (s *Server) ladderOf(path string) (ladder string, members []string) {
	if s.cfg.Splitter != nil {
		if g := s.cfg.Splitter.ResolveLadder(path); g != nil {
			return g.Ladders[0], g.Members
		}
	}
	return "", nil
}
