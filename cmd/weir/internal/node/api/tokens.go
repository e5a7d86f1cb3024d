package api

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/admission"
	"weir/proxy"
	"weir/proxy/format/pathtoken"
	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
)

// maxTokenTTL is the longest validity of a token that the API signs.
const maxTokenTTL = 10 * 365 * 24 * time.Hour

// An IssuedToken is a new token. No other response contains it.
type IssuedToken struct {
	admission.TokenRecord
	Token string            `json:"token"`
	URLs  map[string]string `json:"urls"`
}

func (s *Server) listTokens(r *http.Request) (ListPage[admission.TokenRecord], error) {
	var all []admission.TokenRecord
	path := r.URL.Query().Get("path")
	ladder, _ := s.ladderOf(path)
	for _, t := range s.cfg.Gate.Tokens() {
		if path == "" || t.Covers(path) || t.Covers(ladder) {
			all = append(all, t)
		}
	}
	return pageOf(r, all, func(t admission.TokenRecord) string { return t.Path + "\x00" + t.User + "\x00" + t.ID })
}

func readClaim(r *http.Request) (admission.Claim, error) {
	var in struct {
		Path, User, For string
		Publish         bool
		LiveOnly        bool `json:"live_only"`
	}
	if err := readJSON(r, &in); err != nil {
		return admission.Claim{}, err
	}
	ttl, err := time.ParseDuration(in.For)
	if err != nil || ttl < time.Second || ttl > maxTokenTTL {
		return admission.Claim{}, badRequest("for must be a duration from 1s to %.0fh", maxTokenTTL.Hours())
	}
	path, err := cleanPath(in.Path)
	return admission.Claim{
		Path: path, Subject: in.User, Publish: in.Publish, LiveOnly: in.LiveOnly, Until: time.Now().Add(ttl),
	}, err
}

// createToken signs a token. It does not record anonymous links, which a site may request for each of its visitors.
func (s *Server) createToken(w http.ResponseWriter, r *http.Request) error {
	claim, err := readClaim(r)
	if err != nil {
		return err
	}
	s.editing.Lock()
	defer s.editing.Unlock()
	t, query, err := s.sign(claim)
	if err == nil && (t.Publish || t.User != "") {
		err = s.recordToken(t.TokenRecord)
	}
	if err != nil {
		return err
	}
	k := stream.Key{Path: t.Path, Query: query}
	if t.Publish {
		t.URLs = publishURLs(s.playbackURLs(r, k, nil))
	} else {
		t.URLs = s.linkURLs(r, k)
		s.finishHTTPLinks(t)
	}
	return writeJSON(w, r, http.StatusCreated, t)
}

// sign returns a token that differs from all recorded ones, and the query that carries it. Equal claims have equal
// tokens, so it may extend the expiry by some seconds.
func (s *Server) sign(c admission.Claim) (t IssuedToken, query string, err error) {
	for known := s.cfg.Gate.Tokens(); ; c.Until = c.Until.Add(time.Second) {
		token, parameter, err := s.cfg.Gate.SignToken(c)
		if err == nil {
			t.TokenRecord, err = s.cfg.Gate.DescribeToken(token)
		}
		if errors.Is(err, admission.ErrNoKeys) {
			return t, "", problem.New(http.StatusConflict, "%v", err)
		} else if err != nil {
			return t, "", badRequest("%.300v", err)
		}
		if _, isKnown := known[t.ID]; !isKnown {
			t.Token = token
			return t, url.QueryEscape(parameter) + "=" + token, nil
		}
	}
}

// delimiterEscaper escapes what package url leaves in a path, although it breaks links: a cookie's path cannot hold a
// semicolon, and ffmpeg cannot play DASH from a path with "&;".
var delimiterEscaper = strings.NewReplacer(";", "%3B", "&", "%26")

// finishHTTPLinks escapes the paths of the HTTP URLs of t, and moves the token there if the transport is path. Their
// query has only the token.
func (s *Server) finishHTTPLinks(t IssuedToken) {
	base := s.cfg.Public.base.EscapedPath()
	for key, text := range t.URLs {
		u, err := url.Parse(text)
		if err != nil || !proxy.Schemes[u.Scheme].HTTP {
			continue
		}
		u.RawPath = base + delimiterEscaper.Replace(strings.TrimPrefix(u.EscapedPath(), base))
		if s.cfg.Gate.TakesPathTokens() {
			u.RawQuery = ""
			pathtoken.Insert(u, base, t.Token)
		}
		t.URLs[key] = u.String()
	}
}

// publishURLs derives the URLs for an encoder from those for playback.
func publishURLs(playback map[string]string) map[string]string {
	urls := map[string]string{}
	for key, text := range playback {
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		switch key {
		case "rtsp", "rtmp":
			urls[key] = text
		case "whep":
			urls["whip"] = u.JoinPath("../whip").String()
			urls["browser"] = u.JoinPath("../publish").String()
		case "srt":
			urls[key] = strings.Replace(text, "streamid=read", "streamid=publish", 1)
		}
	}
	return urls
}

// revokeToken takes the ID of a token that is recorded or in use, or any signed token or JWT itself.
func (s *Server) revokeToken(r *http.Request) error {
	t, ok := s.findToken(r, r.PathValue("id"))
	if !ok {
		return problem.New(http.StatusNotFound,
			"this is neither the ID of a listed token or of a viewer's, nor a token that this edge accepts")
	}
	s.editing.Lock()
	defer s.editing.Unlock()
	t.Revoked = true
	return s.recordToken(t)
}

func (s *Server) findToken(r *http.Request, id string) (t admission.TokenRecord, ok bool) {
	if t, ok := s.cfg.Gate.Tokens()[id]; ok {
		return t, true
	}
	if t, err := s.cfg.Gate.DescribeToken(id); err == nil {
		return t, true
	}
	query := url.Values{"token_id": {id}, "limit": {"1"}}
	lists, _, _ := s.askViewers(r, func(string) url.Values { return query })
	for _, list := range lists {
		if len(list.Viewers) > 0 {
			v := list.Viewers[0]
			path, isPublisher := strings.CutSuffix(v.Path, "/(publisher)")
			t = admission.TokenRecord{ID: id, Path: path, User: v.User, Publish: isPublisher, Until: v.TokenUntil}
			return t, true
		}
	}
	return t, false
}

func (s *Server) recordToken(t admission.TokenRecord) error {
	known := s.cfg.Gate.Tokens()
	if _, isKnown := known[t.ID]; !isKnown && len(known) >= admission.MaxTokens {
		return problem.New(http.StatusConflict,
			"%d tokens are recorded until they expire; use weir sign, and revoke by replacing the key", len(known))
	}
	return s.cfg.RecordToken(t)
}
