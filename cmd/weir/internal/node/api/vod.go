package api

import (
	"fmt"
	"net/http"
	"strings"

	"weir/proxy/format/problem"
	"weir/proxy/monitor/stream"
)

// A VODMount is one value of -vod.
type VODMount struct {
	Path     string `json:"path"`
	Location string `json:"location,omitempty"`
	Viewers  int    `json:"viewers"`
	URL      string `json:"url,omitempty"`

	index int // tells apart those with one Path
}

func (s *Server) listVOD(r *http.Request) (ListPage[VODMount], error) {
	var all []VODMount
	for i, m := range s.cfg.VOD.Mounts() {
		one := VODMount{Path: m.Path, Location: m.Location, Viewers: s.cfg.Gate.CountViewers(m.Path), index: i}
		if m.HasPage {
			one.URL = s.playbackURLs(r, stream.Key{Path: strings.TrimSuffix(m.Path, "/")}, nil)["player"]
		}
		all = append(all, one)
	}
	return pageOf(r, all, func(m VODMount) string { return fmt.Sprint(m.Path, "\x00", m.index) })
}

// A VODAsset describes the tracks of an asset's first variant, and its subtitle files.
type VODAsset struct {
	Path   string     `json:"path"`
	Tracks []VODTrack `json:"tracks"`
}

// A VODTrack is a track of a VODAsset.
type VODTrack struct {
	Type     string `json:"type"`
	Format   string `json:"format"`
	Language string `json:"language,omitempty"`
	Role     string `json:"role,omitempty"`
	Label    string `json:"label,omitempty"`
	Omitted  string `json:"omitted,omitempty"`
	Warning  string `json:"warning,omitempty"`
}

func (s *Server) vodAsset(r *http.Request) (a VODAsset, err error) {
	if a.Path, err = cleanPath(r.PathValue("path")); err != nil {
		return a, err
	}
	tracks, err := s.cfg.VOD.Tracks(r.Context(), a.Path)
	if err != nil {
		return a, problem.New(http.StatusBadGateway, "cannot open the asset: %v", err)
	}
	if tracks == nil {
		return a, problem.New(http.StatusNotFound, "there is no VOD file at this path")
	}
	for _, t := range tracks {
		a.Tracks = append(a.Tracks,
			VODTrack{string(t.Kind), t.Format, t.Language, string(t.Role), t.Label, t.Omission, t.Warning})
	}
	return a, nil
}
