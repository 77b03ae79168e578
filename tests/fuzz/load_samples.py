"""Samples of the binary formats of `quire load`, which need no library to be made."""

import base64
import zlib

SPREADSHEET_ML = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
CONTENT_TYPE = "application/vnd.openxmlformats-officedocument.spreadsheetml"
RELATIONSHIP = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
RELATIONSHIPS = '<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">{}</Relationships>'
WORKBOOK_PARTS = {
    "[Content_Types].xml": '<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">'
    f'<Override PartName="/xl/workbook.xml" ContentType="{CONTENT_TYPE}.sheet.main+xml"/>'
    f'<Override PartName="/xl/sharedStrings.xml" ContentType="{CONTENT_TYPE}.sharedStrings+xml"/></Types>',
    "_rels/.rels": RELATIONSHIPS.format(f'<Relationship Id="r" Type="{RELATIONSHIP}/officeDocument" Target="xl/workbook.xml"/>'),
    "xl/workbook.xml": f'<workbook xmlns="{SPREADSHEET_ML}" xmlns:r="{RELATIONSHIP}"><workbookPr date1904="0"/>'
    '<sheets><sheet name="Data" sheetId="1" r:id="rId1"/></sheets></workbook>',
    "xl/_rels/workbook.xml.rels": RELATIONSHIPS.format(
        f'<Relationship Id="rId1" Type="{RELATIONSHIP}/worksheet" Target="worksheets/sheet1.xml"/>'
    ),
    "xl/sharedStrings.xml": f'<sst xmlns="{SPREADSHEET_ML}" count="3" uniqueCount="3"><si><t>id</t></si><si><t>name</t></si>'
    '<si><r><t>Lee, "Ann"</t></r><r><t>_x000A_&amp;&#233;</t></r></si></sst>',
    "xl/styles.xml": f'<styleSheet xmlns="{SPREADSHEET_ML}"><numFmts><numFmt numFmtId="164" formatCode="[h]:mm:ss"/>'
    '<numFmt numFmtId="165" formatCode="[Red]000\\-00&quot;x&quot;"/></numFmts>'
    '<cellXfs><xf numFmtId="0"/><xf numFmtId="22"/><xf numFmtId="164"/><xf numFmtId="165"/></cellXfs></styleSheet>',
    "xl/worksheets/sheet1.xml": f'<worksheet xmlns="{SPREADSHEET_ML}"><dimension ref="A1:D3"/><sheetData>'
    '<row r="1"><c r="A1" t="s"><v>0</v></c><c r="B1" t="s"><v>1</v></c>'
    '<c r="C1" t="inlineStr"><is><t>at</t></is></c><c r="D1" t="str"><v>took</v></c></row>'
    '<row r="2"><c r="A2"><v>1</v></c><c r="B2" t="s"><v>2</v></c><c r="C2" s="1"><v>45322.5</v></c><c r="D2" s="2"><v>1.25</v></c></row>'
    '<row r="3"><c r="A3"><f>A2+1</f><v>2.5E-3</v></c><c r="B3" t="b"><v>1</v></c><c r="C3" t="e"><v>#N/A</v></c></row>'
    '<row r="4"><c r="A4"><v>7</v></c><c r="B4" s="3"><v>12</v></c></row>'
    '<row r="5"><c r="A5"><f>SUM($A$2:A4)</f><v>9</v></c></row>'
    '</sheetData><mergeCells count="1"><mergeCell ref="C2:C4"/></mergeCells></worksheet>',
}
WORKBOOK = {name: part.encode() for name, part in WORKBOOK_PARTS.items()}

# PyArrow wrote two rows with an integer, a text, a dictionary, a list, a struct, a decimal and a timestamp in three forms: as a
# stream, as a file with LZ4, and as a file with zstd.
PACKED_ARROW = [
    """
    eNqVU71OAkEQnl0OOMkZL4aYKywoLCgpKUwk0dKCQhNLMJB4UYgJFJr4AJYUPgClPoeNhSWFj2JhXGdu5uBuckfiXIbZnZ9v59tZnHOubQFCIGlA
    ADWogo8rFOOBh+b51zmyddQPg3vUY9RP3D+hnqFSfIR5WNQgrEPxkSA8DOeAqITu45eAJ/EK6uXFKSy5tq5rDeEC13pSa8W/4prdJq4jqSF/KHZG
    AMjvh/Nq5G8q7GvUI8xpuSQnaGbON5n8u3g2p5o+5p1zbkX3SjaejyeQsKzhx+xD7I72deQQIiLftakSdhe1pTBu4ylRFrae/AK8JOeCofwvXK+4
    j2pRH9PhZMxrniGdm/ZAO+nBFs0qHvF9+5jty1X1JI5Hule5F5IAV/xiggQZrAfpPJhDY80hfWORzJIi5+K3sJEKlEsgNsz0C5l52oKarP/hccPD
    t1keB3keFS/hsFyj5Pum96/73ldnMv98v5HqLVK82uoOOiq/o3C76ryewuur+r6qv1L1A5U/UPEbtb8X2xK7UPULxZ9kJ3NvpmCO2/ZG2bK4/We8
    DDf1pfMYvr/l/Ebl5eu/T0wJ/h5sF92n4/8+/AHCQ11o
    """,
    """
    eNrtVr1uE0EQnj2f7SMccEJXGBSJUwApHaJzgcRFULgAYUUgKDFKpFiQNHGRSBQnqjwAD5AS3oASiYaCMgWPkEegQBzf7M6Z3cE+SJ+1NrPz983P
    /lw2NjefPL9LVGOsR0QZ8VihlHrUpQQrDBNTDHL0q66Z9jG/GvCY9zC/gX+L+RCT9Vuwg9MKY62KjAfgaTIjoDJ6gp8Ft/oO5rOnD+jY+fa1r2Fc
    cr6x+EYiP3E+l3KsB+LD8kzoPgOgvp/OrsfyXGG/wrwFm6K2NmnuxTee/Zvp/ox9xrB75Gw7Olem09n2Ltkqe/i56jNkx3wfNWRAdL02XcYeYhYK
    4/V0j0uWamP5S/TexiXD9t+xPnF5dBflsTfZ3XZrt4cct8mBOckhWrRX0y3X7wTWibSqFD2fl0/SFx4panMnJrXIFMV2L0b0Z/h1ZNZnFTSe+7yQ
    HHKJT/M64vkZWTZuCl0Xes3TGYXn8hXstceDl+U7sNVC0yi0A1sdHHp67sMgaulDJ7Y1HRs/dlj3yLTXfdWTDRRdE1qq+krVlx2h14UeKfuGvyH0
    g4rzWeGdKv9T5Z+Y0L8woX2h9EPFj00Y70D5N/xtT3bB659R+0f/4I2iy/TRGfUmPD9gKyvKQvlFLsXAevz/5zS4Dp3QDmw1+fLRv3uBPvFwWvNs
    iR+0agk+0Y/7rfhnlRd/5UN3rsC6pxqn+nuZrwr3t1IbVLu3VN6j3L7Y/DqncgNH8qY034FSGl0Ijn+veTmMwvvSvH/n387zbye/yTtQbtj/uX4D
    AsHKBw==
    """,
    """
    eNrtVr2O00AQnl07ju9khIEUhwTIIIp0/FQukCACJAokohMISoLuJCK400mXIkg0dJQUPAAlPAD9STQpKK/gEXgECsB8szsO60lMjv7Gmszu/Hw7
    M7teZ7C5+eDxNaIK1LdEOTGtU0YJdSjFCGRiiiHe/q4qll3wzGAOvgH+ivlr8B0w27fgh6B1xjonOibA02hCQGX0FI8Dd/YI/OjhbfrgY7s61jAu
    +dhYYq3oD33MiR7GGxLD+lzkPgOgvp/eL2F9T2E/A1+GT1E5n6wXrG8C/5fj/QnHDOF33/tGOleW48n2DrkqEzy++hzZ8byLGnIg+l6bDmOX4EJh
    vBjvcslSbSy/RO/dumTY/xvGhz6PzrI8dkc7237s95DXrXPgmeRgl+3VeMv3O4V3Kq26JXY+LwfSF6YMtfkTkzlksrHbi5L+UlhH7mIuQMbzmKe8
    B7KHlkJKXA6J5BBRO50XWYg8E9jMAi75XEH9z1d+FdlowdGGdnuKaPpqXn9h/1F/FLt+Tk24VrPeoTlavacDSz3eEHlWZKnqKlU/nois891T/nsK
    751a76PCm6n4mYr/ruLJqACj6lHzq6aJN1Tx9fxioFsL+miouX+0Ym5a0jwqXpvdhOfHrM0VeajP70JhYLp+YFedSzn8UWiP0KXRl0/+HQv06WCh
    qLZ8Wtcz9bu7BJfox80VuP+rL0J9wX05CdOleV+afXvT2vjK35Fyz/TcG8W3biY34z3GCO73UhraF5yp6llpm+e8fr+Ov4nH30T+Jj6HceD+S/0B
    xn7NpA==
    """,
]
ARROW = [zlib.decompress(base64.b64decode(text)) for text in PACKED_ARROW]
