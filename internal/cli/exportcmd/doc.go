// Package exportcmd implements wpd export and wpd topic export. Package export writes the files.
package exportcmd
