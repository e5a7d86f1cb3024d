package check

import (
	"strconv"
	"time"
)

// An origin may have other content for some viewers under the same segment names, such as a trailer for guests or for a
// region. A verdict on the copies that one viewer's fills have brought therefore does not cover those of all others.

// An Edition groups the copies of a rendition's segments that are known to be for the same viewers. Anonymous fills get
// edition 0.
type Edition uint64

// ownEdition is set in the editions of fills that have had their leader's whole request. Other fills may get other
// content for the same leader.
const ownEdition Edition = 1

// Of returns the part of a rendition that has the edition e.
func (e Edition) Of(rendition Scope) Scope {
	if rendition == 0 {
		return 0
	}
	return rendition ^ Scope(e) // clients know neither operand
}

// EditionFor returns the edition of a copy for the rendition c.Scope, whose fill has had the address of c.Viewer. isOwn
// is true if it has had its whole request. The edition is the last accepted one if that viewer has a verdict on it.
func (v *Verdicts) EditionFor(c Claim, isOwn bool, now time.Time) Edition {
	var kind Edition
	if isOwn {
		kind = ownEdition
	}
	last := v.lineages.get(v.editionKey(c.Scope, kind)).Scope
	if last != 0 && v.Of(Claim{c.Viewer, last}, now).Standing != Unknown {
		return Edition(last ^ c.Scope)
	}
	id := v.key.sum("edition", strconv.FormatUint(uint64(c.Viewer), 16), strconv.FormatBool(isOwn))
	return Edition(id)&^ownEdition | kind
}

// RecordEdition records that the origin has accepted a viewer for an edition of a rendition.
func (v *Verdicts) RecordEdition(rendition Scope, e Edition, now time.Time) {
	last := lineage{Expires: instantOf(now.Add(ViewerTTL)), Scope: e.Of(rendition)}
	v.lineages.set(v.editionKey(rendition, e&ownEdition), last)
}

func (v *Verdicts) editionKey(rendition Scope, kind Edition) uint64 {
	return v.key.sum("last edition", strconv.FormatUint(uint64(kind.Of(rendition)), 16))
}
