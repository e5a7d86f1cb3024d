package textfile

// Short is the former name of SmallLimit.
//
// Deprecated: Use [SmallLimit].
const Short = SmallLimit

// Long is the former name of LargeLimit.
//
// Deprecated: Use [LargeLimit].
const Long = LargeLimit

// Foreign is the former name of FirstInvalidLine.
//
// Deprecated: Use [FirstInvalidLine].
func Foreign(text []byte) int { return FirstInvalidLine(text) }
