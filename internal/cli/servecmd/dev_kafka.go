package servecmd

import (
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

const devKafkaAddr = "127.0.0.1:9092"

// takeKafka listens at Kafka's usual port unless the flag names another. The port may belong to
// a real Kafka, so it is no error if it is taken; the result then says so.
func (d *dev) takeKafka(cmd *cobra.Command) (note string) {
	k := &d.Node.Kafka
	if cmd.Flags().Changed("kafka-listen") {
		return ""
	}
	l, err := net.Listen("tcp", k.Listen)
	if k.Listener = l; err != nil {
		k.Listen = config.None
		return kafkaOffText(devKafkaAddr)
	}
	return ""
}

func kafkaOffText(addr string) string {
	return fmt.Sprintf("off: %s is in use; --kafka-listen chooses another port", addr)
}

// addKafka gives each of several nodes a Kafka listener, as takeKafka does for one.
func (d *dev) addKafka(cmd *cobra.Command, nodes []*devcluster.Node) (note string, err error) {
	k := &d.Node.Kafka
	if k.Listen == config.None {
		return "", nil
	}
	host, text, _ := net.SplitHostPort(k.Listen) // the flag has checked it
	first, _ := strconv.Atoi(text)
	if first+devcluster.PortSpacing*(len(nodes)-1) >= 1<<16 {
		return "", exit.Usagef(cmd, "--kafka-listen %s: the ports of %d nodes, %d apart, would exceed 65535", k.Listen, len(nodes), devcluster.PortSpacing)
	}
	addrs := make([]string, len(nodes))
	for i := range nodes {
		port := first
		if first != 0 {
			port += devcluster.PortSpacing * i
		}
		addr := net.JoinHostPort(host, strconv.Itoa(port))
		l, err := net.Listen("tcp", addr)
		if err != nil && !cmd.Flags().Changed("kafka-listen") {
			return kafkaOffText(addr), nil
		} else if err != nil {
			return "", exit.WithCode(exit.Conflict, fmt.Errorf("kafka listener: %w", err))
		}
		defer l.Close() // it only finds the port free
		addrs[i] = l.Addr().String()
	}
	for i, x := range nodes {
		x.Kafka = addrs[i]
		x.Args = append(x.Args, "--kafka-listen", x.Kafka, "--kafka-auto-create="+strconv.FormatBool(k.AutoCreate), "--kafka-partitions", strconv.Itoa(k.Partitions))
	}
	return "", nil
}
