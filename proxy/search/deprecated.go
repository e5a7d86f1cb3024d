package search

import "time"

// Prefer routes the resource to one origin rather than to another whose version is outdated.
//
// Deprecated: The balancer places the viewers of a live manifest itself.
func (s *Search) Prefer(origin, outdated string) {
	s.index.update(s.Resource, func(l *Location, now time.Time) {
		l.addLacking(outdated, now)
		l.holders, l.last, l.servedAt = []string{origin}, origin, now
	})
}
