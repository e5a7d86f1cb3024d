package roster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"weir/proxy/monitor/alert"
)

const (
	// differenceDelay is how long a difference must last to raise an alert. A change reaches the edges one by one.
	differenceDelay = 15 * time.Second
	// maxClockOffset is well below the 30 s at which edges stop accepting each other's requests.
	maxClockOffset = 5 * time.Second
)

// The differences that are not in Settings.
const (
	clockDiffers = "the clock differs"
	sameURL      = "-cluster.redirect must differ, but is the same"
)

// Settings holds a digest of each setting that must be the same at all edges, by the name of its flag. A setting that
// either edge leaves out is not compared.
type Settings map[string]uint64

// compareSettings announces this edge's settings, and notes how each peer differs.
func (r *Roster) compareSettings(own Settings) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !maps.Equal(own, r.profile.Settings) {
		r.profile = new(*r.profile)
		r.profile.Settings = own
		r.wakeSubscribers()
	}
	for _, p := range r.peers {
		current := map[string]time.Time{}
		for _, d := range p.differencesFrom(r.profile) {
			current[d] = time.Now()
			if since, ok := p.differences[d]; ok {
				current[d] = since
			}
		}
		p.differences = current
	}
}

func (p *peer) differencesFrom(own *profile) (all []string) {
	for name, digest := range own.Settings {
		if other, ok := p.Settings[name]; ok && other != digest {
			all = append(all, "-"+name+" differs")
		}
	}
	if p.clockOffset.Abs() > maxClockOffset {
		all = append(all, clockDiffers)
	}
	if slices.ContainsFunc(p.URLs, func(u string) bool { return slices.Contains(own.URLs, u) }) {
		all = append(all, sameURL)
	}
	return all
}

// Alerts returns one alert for each lasting difference, which names the edges that have it.
func (r *Roster) Alerts() (all []alert.Alert) {
	r.mu.Lock()
	defer r.mu.Unlock()
	edges, began := map[string][]string{}, map[string][]time.Time{}
	for _, p := range r.peers {
		for d, since := range p.differences {
			if time.Since(since) >= differenceDelay {
				edges[d], began[d] = append(edges[d], p.label(d)), append(began[d], since)
			}
		}
	}
	for _, d := range slices.Sorted(maps.Keys(edges)) {
		slices.Sort(edges[d])
		all = append(all, alert.Alert{
			Kind: alert.EdgeDiffers, Subject: d, Since: slices.MinFunc(began[d], time.Time.Compare), NeedsLog: true,
			Message: fmt.Sprintf("%s between this edge (%s) and %s", d, r.cfg.Name, strings.Join(edges[d], ", ")),
		})
	}
	return all
}

// label names the peer in the alert for a difference.
func (p *peer) label(difference string) string {
	if difference == clockDiffers {
		return fmt.Sprintf("%s (%+.0f s)", p.name, p.clockOffset.Seconds())
	}
	return p.name
}
