// A plugin that makes Apache Kafka receive client telemetry. It decodes each push with the classes that Kafka has generated
// from OpenTelemetry's schema. Into the folder that the property `receiver.folder` names, it writes:
//   points          a line for each data point of each push, with the name that Pollux gives the metric
//   CLIENT_ID.otlp  the last push of each client

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.telemetry.ClientTelemetryExporter;
import org.apache.kafka.server.telemetry.ClientTelemetryExporterProvider;
import org.apache.kafka.shaded.io.opentelemetry.proto.metrics.v1.Metric;
import org.apache.kafka.shaded.io.opentelemetry.proto.metrics.v1.MetricsData;

public final class Receiver implements MetricsReporter, ClientTelemetryExporterProvider {
    /** Starts a broker that has this class on its class path. The last argument is its file of settings. */
    public static void main(String[] arguments) {
        kafka.Kafka.main(new String[] {arguments[arguments.length - 1]});
    }

    @Override
    public ClientTelemetryExporter clientTelemetryExporter() {
        return (context, payload) -> store(context.authorizableRequestContext().clientId(), Utils.toArray(payload.data()));
    }

    private static synchronized void store(String client, byte[] push) {
        Path folder = Path.of(System.getProperty("receiver.folder"));
        try {
            List<String> lines = MetricsData.parseFrom(push).getResourceMetricsList().stream()
                .flatMap(resource -> resource.getScopeMetricsList().stream())
                .flatMap(scope -> scope.getMetricsList().stream())
                .flatMap(metric -> lines(client, metric).stream())
                .toList();
            Files.write(folder.resolve("points"), lines, StandardOpenOption.APPEND);
            Files.write(folder.resolve(client + ".otlp"), push);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static List<String> lines(String client, Metric metric) {
        String name = metric.getName().replace("org.apache.kafka.", "").replaceAll("\\W", "_");
        String series = "pollux_client_" + name + "{client_id=\"" + client + "\"} ";
        var points = metric.hasSum() ? metric.getSum().getDataPointsList() : metric.getGauge().getDataPointsList();
        return points.stream().map(point -> series + (point.hasAsInt() ? point.getAsInt() : point.getAsDouble())).toList();
    }

    @Override
    public void configure(Map<String, ?> settings) {}

    @Override
    public void init(List<KafkaMetric> metrics) {}

    @Override
    public void metricChange(KafkaMetric metric) {}

    @Override
    public void metricRemoval(KafkaMetric metric) {}

    @Override
    public void close() {}
}
