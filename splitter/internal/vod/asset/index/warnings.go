package index

import (
	"slices"
	"sync"
)

// A WarningSet collects messages about media that an asset leaves out. It is safe for concurrent use.
type WarningSet struct {
	mu  sync.Mutex
	All []string
}

// MaxWarnings bounds a WarningSet.
const MaxWarnings = 8

// Add adds a new message, if there is room.
func (s *WarningSet) Add(message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.All) < MaxWarnings && !slices.Contains(s.All, message) {
		s.All = append(s.All, message)
	}
}

// Warnings describes the media of the file that the asset leaves out. Reading a segment may add to them.
func (a *Asset) Warnings() (all []string) {
	for _, t := range a.tracks {
		all = t.Warnings.appendTo(all)
		for _, x := range t.omitted {
			all = append(all, x.Omission)
		}
	}
	for i := range a.Alternates {
		all = a.Alternates[i].audio.Warnings.appendTo(all)
	}
	return all
}

func (s *WarningSet) appendTo(all []string) []string {
	if s == nil {
		return all
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(all, s.All...)
}

// TruncationWarning is the warning for a file that lacks its end.
const TruncationWarning = "the file is truncated, and plays only in part"
