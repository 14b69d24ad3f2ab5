"""Sample server messages with their translations."""

EXAMPLES = {
    "The node is not running yet.": "La box n’a pas encore démarré.",
    "nas:9000 can't be reached: the connection was refused.": (
        "nas:9000 est injoignable : la connexion a été refusée."
    ),
    "Reading from this cluster failed: an unknown cause": (
        "La lecture dans ce cluster a échoué : an unknown cause"
    ),
    "An unknown cause. nas does not respond.": "An unknown cause. nas ne répond pas.",
    "InvalidRequest (400): The node is shutting down.": (
        "InvalidRequest (400): La box est en train de s’arrêter."
    ),
    "Taken over: versioning, website.": "Repris : versionnage, site web.",
    "Taken over: versioning, permissions of keys (2).": (
        "Repris : versionnage, droits des clés (2)."
    ),
    "The bucket is public. Anyone may read 'website'. Anyone may list all objects.": (
        "L’espace est public. Tout le monde peut lire 'website'."
        " Tout le monde peut lister tous les objets."
    ),
    "Bucket photos: nas does not respond. 2 more buckets failed.": (
        "Bucket photos : nas ne répond pas. Autres buckets en échec : 2."
    ),
    "Bucket not found: website": "Espace introuvable : website",
    "Bucket not found: <b>$& {} \\1\n": "Espace introuvable : <b>$& {} \\1\n",
    "x is not a supported DNS provider. `garage-lite domain providers` lists them.": (
        "x n’est pas un fournisseur DNS pris en charge."
        " « garage-lite domain providers » en donne la liste."
    ),
    "Nothing, really: nothing. At all.": "Nothing, really: nothing. At all.",
    "the bucket is in an unknown state": "the bucket is in an unknown state",
    "": "",
}
"""Messages and their French text, with plain spaces. A browser test checks the same examples."""
