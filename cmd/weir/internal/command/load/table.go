package load

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
)

// Print writes the report as a table, or as one line of JSON.
func (r *Report) Print(w io.Writer, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(w).Encode(r)
	}
	t := &reportTable{tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)}
	stalled := ""
	if r.Stalled > 0 {
		stalled = fmt.Sprintf(", %d stalled on purpose", r.Stalled)
	}
	t.row("viewers", "%d requested, %d opened, %d alive after %.1f s, %d failed%s", r.Viewers, r.Opened, r.Alive,
		r.Seconds, r.Failed, stalled)
	t.reasons(r.Reasons)
	half := ""
	if r.isSecondHalf {
		half = ", in the second half"
	}
	t.row("received", "%.1f MB; %.1f Mbit/s, per viewer %.2f (median), %.2f (min)%s",
		float64(r.Bytes)/1e6, r.MbitPerS, r.MbitMedian, r.MbitMin, half)
	if r.rtspReport != nil {
		t.rtp(r.rtspReport, r.isWHEP)
	} else {
		t.http(r.httpReport)
	}
	return t.Flush()
}

type reportTable struct{ *tabwriter.Writer }

// row writes a label and a formatted text, which does not affect the alignment of later columns.
func (t *reportTable) row(name, format string, args ...any) {
	fmt.Fprintf(t, name+"\t"+format+"\n", args...) //nolint:errcheck // Flush returns the error
}

func (t *reportTable) rtp(r *rtspReport, isWHEP bool) {
	t.row("packets", "%d, %d lost, %d reordered", r.Packets, r.Lost, r.Reordered)
	t.quantileHeader()
	if isWHEP {
		t.times("answer", r.PlayMs)
	} else {
		t.times("PLAY response", r.PlayMs)
	}
	t.times("first packet", r.PacketMs)
	t.times("first keyframe", r.KeyFrameMs)
}

func (t *reportTable) http(r *httpReport) {
	t.row("requests", "%d, %d failed", r.Requests, r.Errors)
	t.reasons(r.ErrorReasons)
	if r.PlaylistMs != nil {
		parts := ""
		if r.Parts > 0 {
			parts = fmt.Sprintf(" in %d parts", r.Parts)
		}
		t.row("segments", "%d%s, %d missed, %d late (%.1f s stalled)", r.Segments, parts, r.Missed,
			r.Stalls, r.StalledS)
	}
	t.quantileHeader()
	t.times("request", r.RequestMs)
	t.times("first playlist", r.PlaylistMs)
	t.times("first byte", r.ByteMs)
	t.times("first segment", r.SegmentMs)
}

// reasons writes one row per error message, the most frequent first.
func (t *reportTable) reasons(r errorCounts) {
	sorted := slices.SortedFunc(maps.Keys(r), func(a, b string) int {
		return cmp.Or(cmp.Compare(r[b], r[a]), cmp.Compare(a, b))
	})
	for _, reason := range sorted {
		t.row("", "%d × %s", r[reason], Printable(reason))
	}
}

func (t *reportTable) quantileHeader() { fmt.Fprint(t, "\tp50\tp99\tmax\n") }

func (t *reportTable) times(name string, q *quantiles) {
	if q == nil {
		fmt.Fprintf(t, "%s\t-\t-\t-\n", name)
		return
	}
	fmt.Fprintf(t, "%s\t%.1f ms\t%.1f ms\t%.1f ms\n", name, q.P50, q.P99, q.Max)
}
