// Adds the verdicts of the JDK to the lines that make-chains writes. Kafka uses the same trust manager.

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import sun.security.util.HostnameChecker;

public class Judge {
    interface Check {
        void run() throws CertificateException;
    }

    public static void main(String[] arguments) throws Exception {
        for (String line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            String[] columns = line.split("\t");
            String host = columns[2];
            String chain = columns[4];
            X509TrustManager manager = trusting(parse(columns[5]));
            String asClient = verdict(() -> manager.checkClientTrusted(parse(chain), "UNKNOWN"));
            String asServer = verdict(() -> {
                manager.checkServerTrusted(parse(chain), "UNKNOWN");
                HostnameChecker.getInstance(HostnameChecker.TYPE_TLS).match(host, parse(chain)[0]);
            });
            System.out.println(String.join("\t", asClient, asServer, line));
        }
    }

    static X509TrustManager trusting(X509Certificate[] certificates) throws Exception {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        for (X509Certificate certificate : certificates) {
            store.setCertificateEntry("entry-" + store.size(), certificate);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        return (X509TrustManager) factory.getTrustManagers()[0];
    }

    static X509Certificate[] parse(String pem) throws CertificateException {
        String lines = pem.replace("CERTIFICATE-----", "CERTIFICATE-----\n").replace("-----END", "\n-----END");
        return CertificateFactory.getInstance("X.509")
            .generateCertificates(new ByteArrayInputStream(lines.getBytes()))
            .toArray(X509Certificate[]::new);
    }

    static String verdict(Check check) {
        try {
            check.run();
            return "accepted";
        } catch (CertificateException refusal) {
            return "refused";
        }
    }
}
