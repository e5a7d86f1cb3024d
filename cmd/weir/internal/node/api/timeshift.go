package api

import (
	"net/http"

	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/stream"
)

func (s *Server) timeshift(*http.Request) (stream.TimeshiftDisk, error) {
	return s.cfg.Splitter.TimeshiftDisk(), nil
}

// addTimeshift adds the window of a time-shifted stream, and its URLs, which lie below that of the player.
func (c streamCatalog) addTimeshift(r *http.Request, s *Stream) {
	if s.Query != "" || !c.cfg.Splitter.CanTimeshift() {
		return
	}
	s.Timeshift = c.cfg.Splitter.Timeshift(r.Context(), s.Path, c.disk())
	if base := s.URLs["player"]; s.Timeshift != nil && base != "" {
		s.URLs["rewind_hls"], s.URLs["rewind_dash"] = base+"rewind.m3u8", base+"rewind.mpd"
		s.URLs["timeshift"] = base + "timeshift.json"
	}
	if s.Timeshift != nil && s.Timeshift.Export != nil {
		c.addExportURL(r, s, s.Timeshift.Export.LastFile)
	}
}

// addExportURL adds the player page of an exported file, if -vod serves that.
func (c streamCatalog) addExportURL(r *http.Request, s *Stream, file string) {
	if file == "" || s.URLs["player"] == "" {
		return
	}
	if path := c.cfg.VOD.PathOfFile(file); path != "" {
		s.URLs["last_export"] = c.playbackURLs(r, stream.Key{Path: path}, nil)["player"]
	}
}

func (s *Server) timeshiftAlerts() (all []Alert) {
	for _, t := range s.cfg.Splitter.TimeshiftDisk().Streams {
		if t.Error != "" {
			all = append(all, Alert{
				Kind: alert.RecordingFailed, Path: t.Path, Message: "the time-shift recording fails", Error: t.Error,
			})
		}
		if t.Warning != "" {
			all = append(all, Alert{
				Kind: alert.RecordingShort, Path: t.Path, Message: "time-shift keeps less than its window",
				Error: t.Warning,
			})
		}
		if x := t.Export; x != nil && x.Error != "" {
			all = append(all, Alert{
				Kind: alert.ExportFailed, Path: t.Path, Message: "the time-shift export is incomplete", Error: x.Error,
			})
		}
	}
	return all
}
