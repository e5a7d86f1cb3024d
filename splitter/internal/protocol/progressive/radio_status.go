package progressive

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/icy"
	"weir/splitter/internal/format/radio"
	"weir/splitter/internal/live"
)

// icecastStatus is the "icestats" object of Icecast's status-json.xsl.
type icecastStatus struct {
	Host     string `json:"host"`
	ServerID string `json:"server_id"`
	// Source is an icecastMountStatus if there is one station, and an array if there are more, as clients expect.
	Source json.RawMessage `json:"source,omitempty"`
}

// An icecastMountStatus describes one station in status-json.xsl.
type icecastMountStatus struct {
	AudioInfo    string `json:"audio_info,omitempty"`
	BitRate      int    `json:"bitrate,omitempty"` // kbit/s
	Genre        string `json:"genre,omitempty"`
	Listeners    int    `json:"listeners"` // on this edge
	ListenURL    string `json:"listenurl"`
	Description  string `json:"server_description,omitempty"`
	Name         string `json:"server_name,omitempty"`
	Type         string `json:"server_type"`
	URL          string `json:"server_url,omitempty"`
	Start        string `json:"stream_start"`
	StartISO8601 string `json:"stream_start_iso8601"`
	Title        string `json:"title,omitempty"`
}

// serveIcecastStatus lists the running stations at or below the URL's directory that the viewer may hear. Like the
// index page, it starts no pull and takes no slot. If that page is off, it shows only a station that the URL names. It
// reports false if no source is configured there.
func (s *server) serveIcecastStatus(w http.ResponseWriter, r *http.Request) bool {
	v, only := proxy.ViewerFrom(r.Context()), r.URL.Query().Get("mount")
	paths := slices.DeleteFunc(slices.Clone(s.Feeds.Sources()), func(path string) bool {
		return !strings.HasPrefix(path+"/", v.Route.Stream+"/")
	})
	if len(paths) == 0 {
		return false
	}
	var mounts []icecastMountStatus
	slices.Sort(paths)
	for _, path := range paths {
		isOwn := path == v.Route.Stream // and so already authorized
		if isWanted := only == path || only == "" && (isOwn || s.Router.HasIndex()); !isWanted {
			continue
		}
		f := s.Feeds.Active(live.StreamKey{Path: path})
		if f == nil || !isOwn && !s.Router.MayList(v, path) {
			continue
		}
		if ext := stationFormat(f, ""); ext != "" {
			mounts = append(mounts, mountStatus(f, radio.Formats[ext], proxy.PublicURL(r, path)))
		}
	}
	status := icecastStatus{Host: proxy.PublicURL(r, "").Hostname(), ServerID: "Weir"}
	if len(mounts) == 1 {
		status.Source, _ = json.Marshal(mounts[0]) // strings and numbers cannot fail
	} else if len(mounts) > 1 {
		status.Source, _ = json.Marshal(mounts)
	}
	body, _ := json.Marshal(map[string]icecastStatus{"icestats": status})
	writePrivate(w, "application/json", body)
	return true
}

func mountStatus(f *live.Feed, format radio.Format, listen *url.URL) icecastMountStatus {
	h, start := icy.StationHeaders(f.SDP), f.Since().UTC()
	return icecastMountStatus{
		AudioInfo: h["ice-audio-info"], BitRate: f.SDP.BitRate() / 1000, Genre: h["icy-genre"],
		Listeners: f.ViewerCount(), ListenURL: listen.String(), Description: h["icy-description"], Name: f.SDP.Name(),
		Type: format.Type, URL: h["icy-url"], Title: f.Flow.Title(),
		Start: start.Format(time.RFC1123Z), StartISO8601: start.Format("2006-01-02T15:04:05-0700"),
	}
}

// serveM3U serves the playlist that Icecast has for each mount point. The URL in it keeps the request's query, because
// the player that opens the file has no other credentials.
func (s *server) serveM3U(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	if !s.Feeds.IsSource(v.Route.Stream) {
		return false
	}
	u := proxy.SignedURL(r, v.Route.Stream, v.PathToken)
	_, u.RawQuery, _ = strings.Cut(v.Target, "?")
	writePrivate(w, "audio/x-mpegurl", []byte(u.String()+"\r\n"))
	return true
}

// writePrivate writes a response that depends on the viewer, and that any web page may read.
func writePrivate(w http.ResponseWriter, contentType string, body []byte) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	w.Write(body) //nolint:errcheck // the client has left
}
