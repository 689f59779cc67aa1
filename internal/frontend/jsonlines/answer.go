package jsonlines

import "github.com/wpd-io/wpd"

// AnswerExample is a line that ParseAnswer takes.
const AnswerExample = `{"receipt":"…","outcome":"done"}`

// Answer is a worker's answer to a delivery of a subscription.
type Answer struct {
	Receipt string  `json:"receipt"`
	Outcome string  `json:"outcome"`
	Next    wpd.LSN `json:"next_lsn"`
	Delay   *string `json:"delay"`
	Error   string  `json:"error"`
}

// ParseAnswer reads a line. It checks the fields' names and types, but not their values.
func ParseAnswer(line []byte) (a Answer, err error) {
	err = decodeObject(line, &a, AnswerExample)
	return a, err
}
