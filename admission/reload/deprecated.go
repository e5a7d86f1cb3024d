package reload

// Every is the former name of [PollInterval].
//
// Deprecated: Use [PollInterval].
const Every = PollInterval
