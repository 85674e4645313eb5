package holdfast.client.internal.transport;

import static java.nio.charset.StandardCharsets.UTF_8;

import holdfast.client.internal.transport.Credentials.Source;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import org.jspecify.annotations.Nullable;

/**
 * Reads certificates and keys in the forms that OpenSSL and cert-manager write. The JDK and Netty read only PKCS#8
 * keys. For the other forms, Netty needs Bouncy Castle, which would add megabytes to the jar.
 */
public final class PemFiles {
    private static final Pattern KEY =
            Pattern.compile("-----BEGIN (RSA |EC )?PRIVATE KEY-----([A-Za-z0-9+/=\\s]+)-----END");
    private static final Pattern CERTIFICATE =
            Pattern.compile("-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----");
    private static final int INTEGER = 0x02;
    private static final int OCTET_STRING = 0x04;
    private static final int SEQUENCE = 0x30;
    /** In DER, this bit of a length's first byte says that the other bits count further bytes. */
    private static final int LONG_LENGTH = 0x80;

    private PemFiles() {}

    /** Without {@code ca}, the context trusts the JVM's authorities. */
    public static SSLContext load(@Nullable Source ca, @Nullable Source certificate, @Nullable Source key) {
        try {
            var context = SSLContext.getInstance("TLS");
            context.init(
                    certificate == null || key == null ? null : identify(certificate, key),
                    ca == null ? null : trust(ca),
                    null);
            return context;
        } catch (GeneralSecurityException | IOException failure) {
            throw new IllegalArgumentException("invalid TLS settings: " + failure.getMessage(), failure);
        }
    }

    private static TrustManager[] trust(Source ca) throws GeneralSecurityException, IOException {
        KeyStore store = emptyStore();
        for (Certificate authority : readCertificates(ca)) {
            store.setCertificateEntry("ca-" + store.size(), authority);
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static KeyManager[] identify(Source certificate, Source key) throws GeneralSecurityException, IOException {
        Certificate[] chain = readCertificates(certificate);
        KeyStore store = emptyStore();
        store.setKeyEntry("client", readKey(key, chain[0].getPublicKey()), new char[0], chain);
        var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(store, new char[0]);
        return factory.getKeyManagers();
    }

    /** The store exists only in memory, so it does without the slow key derivation of PKCS#12. */
    private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        return store;
    }

    private static Certificate[] readCertificates(Source source) {
        var certificates = new ArrayList<Certificate>();
        Matcher block = CERTIFICATE.matcher(source.read());
        try {
            var factory = CertificateFactory.getInstance("X.509");
            while (block.find()) {
                certificates.add(factory.generateCertificate(
                        new ByteArrayInputStream(block.group().getBytes(UTF_8))));
            }
        } catch (CertificateException malformed) {
            throw source.invalid("its file contains a malformed certificate");
        }
        if (certificates.isEmpty()) {
            throw source.invalid("its file contains no PEM certificate");
        }
        return certificates.toArray(Certificate[]::new);
    }

    private static PrivateKey readKey(Source source, PublicKey publicKey) {
        Matcher block = KEY.matcher(source.read());
        if (!block.find()) {
            throw source.invalid("its file contains no unencrypted PEM key");
        }
        try {
            byte[] key = Base64.getMimeDecoder().decode(block.group(2));
            if (block.group(1) != null) {
                // PKCS#8 wraps a PKCS#1 or SEC1 key with a version and an algorithm.
                key = encode(SEQUENCE, encode(INTEGER, new byte[1]), algorithmOf(publicKey), encode(OCTET_STRING, key));
            }
            return KeyFactory.getInstance(publicKey.getAlgorithm()).generatePrivate(new PKCS8EncodedKeySpec(key));
        } catch (GeneralSecurityException | IllegalArgumentException malformed) {
            throw source.invalid("its key is malformed, or of another type than the certificate");
        }
    }

    /** Returns the first element of the key's SubjectPublicKeyInfo, whose length always fits one byte. */
    private static byte[] algorithmOf(PublicKey key) {
        byte[] info = key.getEncoded();
        int start = 2 + Math.max(0, Byte.toUnsignedInt(info[1]) - LONG_LENGTH);
        return Arrays.copyOfRange(info, start, start + 2 + info[start + 1]);
    }

    private static byte[] encode(int tag, byte[]... parts) {
        int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
        var der = new ByteArrayOutputStream();
        der.write(tag);
        if (length > 0xff) {
            der.write(LONG_LENGTH | 2);
            der.write(length >> 8);
        } else if (length >= LONG_LENGTH) {
            der.write(LONG_LENGTH | 1);
        }
        der.write(length);
        Arrays.stream(parts).forEach(der::writeBytes);
        return der.toByteArray();
    }
}
