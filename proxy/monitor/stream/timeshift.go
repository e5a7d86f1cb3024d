package stream

import "time"

// Timeshift describes the time-shift window of a stream.
type Timeshift struct {
	Path      string      `json:"path"`
	WindowS   float64     `json:"window_s"` // 0 if it is no longer time-shifted
	Ranges    []TimeRange `json:"ranges"`   // oldest first
	Bytes     int64       `json:"bytes"`    // at this edge, like the rest
	Recording bool        `json:"recording"`
	Error     string      `json:"error,omitempty"`   // while the recording fails
	Warning   string      `json:"warning,omitempty"` // while the stream runs, and keeps much less than its window
	Export    *Export     `json:"export,omitempty"`
}

// Export describes how far an edge has exported a stream.
type Export struct {
	Dir          string    `json:"dir"`
	LastFile     string    `json:"last_file,omitempty"`
	PendingSince time.Time `json:"pending_since,omitzero"` // the start of the oldest media that is in no file yet
	Error        string    `json:"error,omitempty"`
}

// A TimeRange is a time that has been recorded without a gap.
type TimeRange struct {
	Start time.Time `json:"start"`
	End   time.Time `json:"end"`
}

// TimeshiftDisk describes the time-shift files of an edge.
type TimeshiftDisk struct {
	UsedBytes  int64       `json:"used_bytes"`
	LimitBytes int64       `json:"limit_bytes"` // 0 if the edge has no directory for them
	Error      string      `json:"error,omitempty"`
	Streams    []Timeshift `json:"streams"` // by path
}
