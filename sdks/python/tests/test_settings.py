"""The environment variables: those of the `holdfast` command, and those for proxies."""

import os
import socket
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import holdfast
from holdfast._transport.proxy import is_direct
from support import GRPC_SERVER, HTTP_SERVER, PATIENCE


def environment(**variables):
    return mock.patch.dict(os.environ, variables, clear=True)


class FromEnv(unittest.TestCase):
    def setUp(self):
        self.file = Path(self.enterContext(tempfile.TemporaryDirectory()), "file")
        self.file.write_text("first\n")
        self.pem = self.file.with_name("ca.pem")
        self.pem.write_text("-----BEGIN CERTIFICATE-----\n")

    def servers(self, arguments=None, **variables):
        with environment(**{f"HOLDFAST_{name}": str(value) for name, value in variables.items()}):
            return holdfast.Client.from_env(**arguments or {})._servers

    def test_only_this_constructor_reads_the_variables(self):
        with environment(HOLDFAST_SERVER=GRPC_SERVER, HOLDFAST_NAMESPACE="billing", HOLDFAST_TLS=""):
            with holdfast.Client.from_env() as client, holdfast.Client(HTTP_SERVER) as plain, client.lock("env"):
                self.assertEqual([len(each.holders("env")) for each in (client, plain)], [1, 0])

    def test_http_goes_before_grpc_and_arguments_before_variables(self):
        both = {"SERVER": "a:1, b:2", "HTTP_SERVER": "http://c,http://d"}
        self.assertEqual(self.servers(**both).addresses, ["http://c", "http://d"])
        self.assertEqual(self.servers(**{**both, "HTTP_SERVER": ""}).addresses, ["a:1", "b:2"])
        given = self.servers({"servers": "e:3", "tls": False, "token": "own"}, **both, CA="missing", ACCESS_TOKEN="x")
        self.assertEqual((given.addresses, given._tls), (["e:3"], None))
        self.assertEqual(given.credentials(), {"authorization": "Bearer own"})

    def test_an_http_address_without_a_scheme_follows_the_tls_setting(self):
        self.assertEqual(self.servers(HTTP_SERVER="a:1,[::1]:2,", TLS=1).addresses, ["https://a:1", "https://[::1]:2"])
        self.assertEqual(self.servers(HTTP_SERVER="https://a,b:2,b:2", TLS=0).addresses, ["https://a", "http://b:2"])
        self.assertEqual(self.servers(SERVER="http://a,b:2").addresses, ["http://a", "b:2"])

    def test_a_certificate_implies_tls_unless_that_is_turned_off(self):
        self.assertEqual(self.servers(CA=self.pem)._tls, holdfast.Tls(ca=str(self.pem)))
        self.assertEqual(self.servers(TLS="On")._tls, holdfast.Tls())
        self.assertIsNone(self.servers(CA=self.file, TLS=0)._tls)

    def test_a_token_file_is_read_again_and_the_fencing_token_is_no_credential(self):
        servers = self.servers(ACCESS_TOKEN_FILE=self.file)
        self.file.write_text("second\n")
        self.assertEqual(servers.credentials(), {"authorization": "Bearer second"})
        self.assertEqual(self.servers(TOKEN=7).credentials(), {})

    def test_a_namespace_with_quotes_can_be_kept_as_an_argument(self):
        with environment(HOLDFAST_NAMESPACE="'billing'"):
            self.assertRaisesRegex(ValueError, 'no locks with "billing".*namespace=', holdfast.Client.from_env)
            self.assertEqual(holdfast.Client.from_env(namespace="'billing'")._namespace, "'billing'")

    def test_an_error_names_the_variable_but_no_secret(self):
        for variables in (
            {"SERVER": "secret"},
            {"HTTP_SERVER": "http://user:secret@a"},
            {"HTTP_SERVER": "http://a", "TLS": "true"},
            {"HTTP_SERVER": "HTTP://a", "TLS": "true"},
            {"HTTP_SERVER": ","},
            {"NAMESPACE": "\n"},
            {"NAMESPACE": '"billing"'},
            {"NAMESPACE": "billing "},
            {"TLS": "maybe"},
            {"CA": "secret"},
            {"CA": self.file},
            {"CLIENT_KEY": self.pem},
            {"ACCESS_TOKEN": "a secret"},
            {"ACCESS_TOKEN": "secret", "SERVER": "locks.invalid:7420"},
            {"ACCESS_TOKEN": "secret", "ACCESS_TOKEN_FILE": self.file},
            {"ACCESS_TOKEN_FILE": "secret"},
        ):
            with self.assertRaisesRegex(ValueError, f"HOLDFAST_{next(iter(variables))}") as raised:
                self.servers(**variables)
            self.assertNotIn("secret", str(raised.exception))


class Proxies(unittest.TestCase):
    def test_no_proxy(self):
        for entries, direct, proxied in (
            ("", ["localhost", "127.0.0.9", "[::1]"], ["a"]),
            ("a, ,*", ["b", "10.0.0.1"], []),
            ("A.com,.b.com,*.c.com", ["a.com", "x.A.com", "b.com", "c.com", "x.c.com"], ["xa.com", "a.com.org"]),
            (".a.com,b.com.", ["x.a.com.", "b.com", "b.com."], ["xa.com."]),
            ("10.0.0.0/8,fd00::/8,::2,0.1", ["10.9.0.1", "[fd00::1]", "[0::2]"], ["11.0.0.1", "[fe00::1]", "10.a"]),
            ("a:80,b:81,[fd00::1]:80,[fd00::2]:81,10.0.0.0/8:81", ["a", "[fd00::1]"], ["b", "[fd00::2]", "10.0.0.1"]),
        ):
            with environment(NO_PROXY=entries):
                self.assertEqual([host for host in direct + proxied if is_direct(host, 80)], direct)
        with environment(no_grpc_proxy="a", no_proxy="b", NO_PROXY="c"):
            self.assertEqual([host for host in "abc" if is_direct(host, 80, is_grpc=True)], ["a"])
            self.assertEqual([host for host in "abc" if is_direct(host, 80)], ["b"])

    def test_a_password_goes_only_to_a_proxy_whose_setting_is_plain_http(self):
        proxy = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        address = f"user:secret@127.0.0.1:{proxy.getsockname()[1]}"
        for server in ("https://locks.invalid", "http://locks.invalid"):
            for setting in (f"https://{address}", f"socks5://{address}", f"http://{address}x"):
                with environment(https_proxy=setting, http_proxy=setting), holdfast.Client(server) as client:
                    with self.assertRaisesRegex(holdfast.HoldfastError, "^(unsupported|invalid) proxy") as raised:
                        client.lock("a").acquire()
                self.assertNotIn("secret", str(raised.exception))
        proxy.setblocking(False)
        self.assertRaises(BlockingIOError, proxy.accept)
        proxy.settimeout(PATIENCE)
        with environment(https_proxy=address), holdfast.Client("https://locks.invalid") as client:
            with client.observe("a"), proxy.accept()[0] as connection, connection.makefile("rb") as request:
                lines = list(iter(request.readline, b"\r\n"))
        self.assertIn(b"Proxy-Authorization: Basic dXNlcjpzZWNyZXQ=\r\n", lines)
